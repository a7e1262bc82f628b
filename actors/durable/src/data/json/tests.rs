use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::json;

use super::*;
use crate::durable::state::{AnyState, decode_state};
use crate::store::State;
use crate::{Durable, Failure, Turn};

/// A durable actor around any state.
#[derive(Default, Serialize, Deserialize)]
struct Holder<T>(T);

impl<T: Default + Serialize + DeserializeOwned + Send + 'static> Durable for Holder<T> {
    const KIND: &str = "holder";
    type Message = ();
    type Answer = ();

    async fn handle(&mut self, (): (), _: &mut Turn<Self>) -> Result<(), Failure> {
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Order {
    lines: Vec<Line>,
}

#[derive(Serialize, Deserialize)]
struct Line {
    count: u8,
}

#[derive(Default, Serialize, Deserialize)]
enum Phase {
    #[default]
    New,
    Paid {
        cents: u8,
    },
}

/// Decodes a state and encodes it again.
fn rewritten<T>(json: &str) -> Result<String, String>
where
    Holder<T>: Durable,
{
    let state = decode_state::<Holder<T>>(&State { format: 1, json: json.into() })?;
    Ok(state.value.encode(&state.unknown)?.json.to_string())
}

#[test]
fn an_unknown_field_at_the_top_is_written_back_digit_for_digit() {
    let json = r#"{"added":{"big":340282366920938463463374607431768211455},"lines":[{"count":1}]}"#;
    assert_eq!(rewritten::<Order>(json).as_deref(), Ok(json));
}

#[test]
fn an_unknown_field_below_the_top_makes_a_state_or_a_message_unreadable() {
    let json = r#"{"lines":[{"count":1,"colour":"red"}]}"#;
    assert!(rewritten::<Order>(json).unwrap_err().contains("lines.0.colour"));
    assert!(decode_message::<Order>(json).err().unwrap().contains("lines.0.colour"));
    assert!(rewritten::<Phase>(r#"{"Paid":{"cents":1,"by":"card"}}"#).unwrap_err().contains("by"));
}

#[test]
fn unknown_fields_are_found_beside_spaces_escapes_and_repetitions() {
    let json = r#" { "a\"" : [ {"b":":"} ] , "lines" : [ ] , "c" : "}" , "c" : -1 } "#;
    assert_eq!(rewritten::<Order>(json).unwrap(), r#"{"a\"":[ {"b":":"} ],"c":-1,"lines":[]}"#);
    let json = r#"{"a":{},"lines":[{"count":1},{"a":[],"count":1}],"b":1}"#;
    assert!(rewritten::<Order>(json).unwrap_err().contains("`lines.1.a`"));
    assert!(rewritten::<Option<Order>>(r#"{"lines":[],"a":1}"#).unwrap_err().contains("`a`"));
}

/// The decoder sees only a `u64` here, so the check of a write cannot do without its second encoding.
#[test]
fn a_conversion_that_rounds_a_state_is_refused() {
    #[derive(Serialize, Deserialize)]
    #[serde(from = "u64")]
    struct Amount(f64);

    impl From<u64> for Amount {
        fn from(cents: u64) -> Self {
            Self(cents as f64)
        }
    }
    let checked = StateType::of::<Amount>().text(None, false, u64::MAX.to_string().into());
    assert!(checked.err().unwrap().contains("rounded"));
}

#[test]
fn the_memory_of_a_state_includes_the_spare_room_of_small_collections() {
    let bytes = |json| decode_fields::<Vec<BTreeMap<String, Value>>>(json).unwrap().bytes;
    let node_bytes = 11 * size_of::<(String, Value)>();
    assert!(bytes("[{},{}]") < node_bytes);
    assert!(bytes(r#"[{"a":1},{"a":{"b":1}}]"#) > 3 * node_bytes);
    assert!(bytes(r#"[{"a":[1]}]"#) > node_bytes + 4 * size_of::<Value>());
}

#[test]
fn a_field_that_is_written_but_not_read_is_refused_with_advice() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Bill {
        #[serde(skip_deserializing)]
        total: u8,
    }
    let json = encode("value", &[Bill { total: 7 }]).unwrap();
    for why in [
        decode_message::<Vec<Bill>>(&json).unwrap_err(),
        rewritten::<Vec<Bill>>(&json).unwrap_err(),
    ] {
        assert!(why.contains("0.total") && why.contains("use `skip`"), "{why}");
    }
}

#[test]
fn a_value_that_would_come_back_as_another_is_refused() {
    assert!(encode("value", &[Some(f32::INFINITY)]).unwrap_err().contains("no number inf"));
    assert!(encode("value", &(1, Some(None::<u8>))).unwrap_err().contains("`Some` of nothing"));
    assert!(
        encode("value", &BTreeMap::from([((1, 2), 3)]))
            .unwrap_err()
            .contains("key must be a string")
    );
    assert_eq!(encode("value", &(Some([None::<u8>]), Some(0.5))).as_deref(), Ok("[[null],0.5]"));
}

#[test]
fn a_value_that_is_too_deep_to_be_decoded_is_refused() {
    let nested = |levels| (0..levels).fold(json!("\\\"[{"), |inner, _| json!([inner]));
    let deepest = encode("value", &nested(DEPTH_MAX)).unwrap();
    assert_eq!(decode_message(&deepest), Ok(nested(DEPTH_MAX)));
    assert!(encode("value", &nested(DEPTH_MAX + 1)).unwrap_err().contains("levels"));
    let shortest = (0..DEPTH_MAX).fold(json!([]), |inner, _| json!([inner]));
    assert!(encode("value", &shortest).unwrap_err().contains("levels"));
}

#[test]
fn the_depth_of_a_text_does_not_depend_on_the_places_of_its_quotes_and_escapes() {
    for (before, after) in (0..34).flat_map(|it| (0..34).map(move |after| (it, after))) {
        for middle in ["", "\"", "\\", "\\\"", "]]", "[|"] {
            let text = format!("{}{middle}{}", "a".repeat(before), "b".repeat(after));
            assert_eq!(depth(&json!([text, text, {"[[[": [1]}]).to_string()), 3, "{text}");
        }
    }
}

#[test]
fn nul_is_refused_but_not_the_text_of_its_escape() {
    for text in ["\0", "\\\0", "\\u0000\0"] {
        assert!(encode("value", &text).unwrap_err().contains("NUL"), "{text:?}");
    }
    for text in ["\\u0000", "\\\\u0000"] {
        assert!(encode("value", &text).is_ok(), "{text:?}");
    }
}

#[test]
fn a_digest_ignores_the_order_of_fields_and_nothing_else() {
    assert_eq!(digest(r#"{"a":1,"b":[{"c":2,"d":3}]}"#), digest(r#"{"b":[{"d":3,"c":2}],"a":1}"#));
    let others =
        json!([{"a": 1, "b": 2}, {"a": 2, "b": 1}, [1, 2], [2, 1], [[1], 2], "1", 1, [], {}, null]);
    let digests: BTreeSet<_> =
        others.as_array().unwrap().iter().map(|it| digest(&it.to_string())).collect();
    assert_eq!(digests.len(), 10);
    assert_ne!(digest(&u128::MAX.to_string()), digest(&(u128::MAX - 1).to_string()));
}

#[test]
fn the_digest_of_a_message_and_the_shard_of_a_key_never_change() {
    assert_eq!(
        (digest(r#"{"pay":{"to":"ada","cents":[1,null]}}"#), crate::store::shard_of("ada")),
        (5_030_640_432_278_526_048, 8)
    );
}
