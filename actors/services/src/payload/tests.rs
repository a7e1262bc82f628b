use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::json;

use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    name: String,
    #[serde(default)]
    count: u32,
}

/// Another program's definition of `Item`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Named {
    name: String,
}

fn item() -> Item {
    Item { name: "tea".into(), count: 3 }
}

fn over_a_link(payload: &Payload) -> Payload {
    let mut bytes = Vec::new();
    umbel_actors::codec::encode(payload, &mut bytes, 1 << 20).unwrap();
    umbel_actors::codec::decode(&bytes, umbel_actors::codec::Limits::default()).unwrap()
}

#[test]
fn a_payload_is_the_value_itself_locally_and_an_equal_one_over_a_link() {
    let here = Payload::new(item());
    assert_eq!(here.peek::<Item>(), Some(&item()));
    let there = over_a_link(&here.clone());
    assert_eq!(there.peek::<Item>(), None);
    assert_eq!(there.clone().take::<Item>().unwrap(), item());
    assert_eq!(there.to_json().unwrap(), json!({ "name": "tea", "count": 3 }));
    assert_eq!(here.take::<Item>().unwrap(), item());
}

proptest! {
    #[test]
    fn a_float_arrives_as_the_same_number(value in any::<f64>()) {
        prop_assert_eq!(over_a_link(&Payload::new(value)).take::<f64>().unwrap(), value);
    }
}

#[test]
fn a_value_of_an_older_definition_is_read_and_an_invalid_one_is_refused() {
    for carried in [|payload: &Payload| payload.clone(), over_a_link] {
        let named = carried(&Payload::new(Named { name: "tea".into() }));
        assert_eq!(named.take::<Item>().unwrap().count, 0);
        let wrong = carried(&Payload::json(json!({ "title": "tea" }))).take::<Item>();
        assert_eq!(
            wrong.unwrap_err().to_string().split(" at").next(),
            Some("missing field `name`")
        );
    }
}

#[test]
fn the_sender_gets_an_error_for_a_value_that_json_cannot_represent() {
    let map = std::collections::BTreeMap::from([(vec![1_u8], 1_u8)]);
    let mut bytes = Vec::new();
    let refused = umbel_actors::codec::encode(&Payload::new(map), &mut bytes, 1 << 20);
    assert!(refused.unwrap_err().to_string().contains("key must be a string"));
}

/// Sends a value over a link. Returns the sender's error, or the value that the receiver reads.
fn sent<T>(value: &T) -> Result<T, String>
where
    T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
{
    let mut bytes = Vec::new();
    let payload = Payload::checked(value.clone());
    umbel_actors::codec::encode(&payload, &mut bytes, 1 << 20).map_err(|why| why.to_string())?;
    let limits = umbel_actors::codec::Limits::default();
    let received: Payload = umbel_actors::codec::decode(&bytes, limits).unwrap();
    Ok(received.take().unwrap())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Unit;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Wrapped(Option<f32>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pair(i128, char);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    One(Option<Unit>),
    Two(bool, Option<Option<u8>>),
    Fields { float: f64, wide: u128 },
}

/// serde buffers values of this type before it reads them, and the buffer cannot hold every
/// integer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Wide { number: u128 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Everything {
    text: String,
    wrapped: Option<Wrapped>,
    pair: Pair,
    unit: Option<()>,
    shapes: Vec<Shape>,
    tuple: (u64, i64, Unit),
    by_number: BTreeMap<i32, Option<String>>,
    by_text: BTreeMap<String, f64>,
    tagged: Tagged,
}

fn floats() -> impl Strategy<Value = f64> {
    prop_oneof![
        20 => any::<f64>(),
        1 => prop_oneof![Just(f64::INFINITY), Just(f64::NEG_INFINITY), Just(f64::NAN)],
    ]
}

fn wide() -> impl Strategy<Value = u128> {
    prop_oneof![10 => any::<u64>().prop_map(u128::from), 1 => any::<u128>()]
}

fn shapes() -> impl Strategy<Value = Shape> {
    let two = prop_oneof![5 => Just(None), 5 => any::<u8>().prop_map(|one| Some(Some(one))), 1 => Just(Some(None))];
    prop_oneof![
        Just(Shape::Unit),
        prop_oneof![9 => Just(None), 1 => Just(Some(Unit))].prop_map(Shape::One),
        (any::<bool>(), two).prop_map(|(first, second)| Shape::Two(first, second)),
        (floats(), wide()).prop_map(|(float, wide)| Shape::Fields { float, wide }),
    ]
}

prop_compose! {
    fn everything()(
        text in any::<String>(),
        wrapped in prop_oneof![5 => Just(None), 5 => any::<f32>().prop_map(|one| Some(Wrapped(Some(one)))), 1 => Just(Some(Wrapped(None)))],
        pair in (any::<i128>(), any::<char>()),
        unit in prop_oneof![9 => Just(None), 1 => Just(Some(()))],
        shapes in prop::collection::vec(shapes(), 0..4),
        tuple in (any::<u64>(), any::<i64>()),
        by_number in prop::collection::btree_map(any::<i32>(), any::<Option<String>>(), 0..3),
        by_text in prop::collection::btree_map(any::<String>(), floats(), 0..3),
        number in wide(),
    ) -> Everything {
        Everything {
            text, wrapped, pair: Pair(pair.0, pair.1), unit, shapes, tuple: (tuple.0, tuple.1, Unit),
            by_number, by_text, tagged: Tagged::Wide { number },
        }
    }
}

proptest! {
    #[test]
    fn the_receiver_gets_an_equal_value_or_the_sender_an_error(value in everything()) {
        if let Ok(received) = sent(&value) {
            prop_assert_eq!(received, value);
        }
    }
}

#[test]
fn a_value_that_json_cannot_represent_is_refused_with_the_name_of_its_field() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Limit {
        most: Option<f64>,
        next: Option<Option<u8>>,
        done: Option<()>,
    }
    let none = Limit { most: None, next: None, done: None };
    assert_eq!(sent(&none), Ok(none.clone()));
    for (limit, why) in [
        (Limit { most: Some(f64::INFINITY), ..none.clone() }, "most: JSON has no infinity"),
        (Limit { most: Some(f64::NAN), ..none.clone() }, "most: JSON has no NaN"),
        (Limit { next: Some(None), ..none.clone() }, "next: in JSON, `Some` of an empty value"),
        (Limit { done: Some(()), ..none.clone() }, "done: in JSON, `Some` of an empty value"),
    ] {
        let refused = sent(&limit).unwrap_err();
        assert!(refused.contains(why), "{refused}");
        assert!(Payload::new(limit.clone()).to_json().unwrap_err().to_string().contains(why));
    }
    let tagged = sent(&Tagged::Wide { number: u128::MAX }).unwrap_err();
    assert!(
        tagged.contains("number: this type cannot read an integer of more than 64"),
        "{tagged}"
    );
    assert_eq!(sent(&u128::MAX), Ok(u128::MAX));
}

#[test]
fn a_type_that_distinguishes_null_from_a_missing_field_can_send_both() {
    fn is_there<'de, D: Deserializer<'de>>(there: D) -> Result<Option<Option<u8>>, D::Error> {
        Deserialize::deserialize(there).map(Some)
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Change {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "is_there")]
        size: Option<Option<u8>>,
    }
    for size in [None, Some(None), Some(Some(7))] {
        assert_eq!(sent(&Change { size }), Ok(Change { size }));
    }
}

#[test]
fn an_integer_that_a_json_value_cannot_hold_is_an_error_locally_and_over_a_link() {
    let wide = Payload::new(vec![u128::from(u64::MAX) + 1]);
    for payload in [over_a_link(&wide), wide] {
        let refused = payload.to_json().unwrap_err().to_string();
        assert!(refused.contains("18446744073709551616"), "{refused}");
    }
    let text = Payload::new(("18446744073709551616\\\"", u64::MAX, i64::MIN, 1e300));
    assert_eq!(text.to_json().unwrap()[1], json!(u64::MAX));
}

#[test]
fn a_payload_that_is_nested_too_deeply_is_refused() {
    let deep = Payload(Form::Text("[".repeat(1 << 20).into_bytes()));
    assert!(deep.take::<Value>().unwrap_err().to_string().contains("recursion limit"));
}

#[test]
fn debug_output_does_not_contain_the_value() {
    assert_eq!(format!("{:?}", Payload::new(item())), "Payload(typed)");
}

#[test]
fn a_value_that_would_be_read_as_another_is_refused_only_by_a_link() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Refund {
        Whole { order: u8 },
        Partial { order: u8, cents: u8 },
    }
    for intact in [None, Some(Refund::Whole { order: 1 })] {
        assert_eq!(sent(&intact), Ok(intact));
    }
    let partial = Some(Refund::Partial { order: 1, cents: 2 });
    let refused = sent(&partial).unwrap_err();
    assert!(refused.contains("lose its field `cents`"), "{refused}");
    let local = Payload::checked(partial.clone());
    assert_eq!(local.to_json().unwrap(), json!({ "order": 1, "cents": 2 }));
    assert_eq!(local.take::<Option<Refund>>().unwrap(), partial);
}

#[test]
fn a_field_that_is_only_written_is_sent() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Bill {
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        total: Option<u8>,
        #[serde(skip_deserializing)]
        cache: std::collections::BTreeMap<String, u8>,
    }
    for cache in [[].into(), [("a".to_owned(), 2)].into()] {
        assert_eq!(
            sent(&Bill { total: Some(1), cache }),
            Ok(Bill { total: None, cache: [].into() })
        );
    }
}

#[test]
fn a_field_that_only_json_would_lose_is_refused_also_beside_a_skipped_one() {
    /// In an `untagged` enum, serde reads no number from a key of JSON.
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Refund {
        Partial { order: u8, lines: std::collections::BTreeMap<u8, u8> },
        Whole { order: u8 },
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Claim {
        refund: Refund,
        #[serde(skip_deserializing)]
        id: u8,
    }
    let refund = Refund::Partial { order: 1, lines: [(2, 3)].into() };
    let refused = sent(&refund).unwrap_err();
    assert!(refused.contains("lose its field `lines`"), "{refused}");
    let refused = sent(&Claim { refund, id: 4 }).unwrap_err();
    assert!(refused.contains("lose its field `refund.lines`"), "{refused}");
    sent(&Claim { refund: Refund::Whole { order: 1 }, id: 4 }).unwrap();
}
