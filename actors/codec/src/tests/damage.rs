//! Values that their own type reads from the named form without an error, but as another value.

use std::collections::HashSet;

use serde::Deserializer;
use serde_json::Value;

use super::names::{received, sent};
use super::*;

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Seat {
    Any { row: u8 },
    Fixed { row: u8, number: u8 },
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Number<F> {
    Float(F),
    Integer(i64),
}

#[track_caller]
fn assert_refused<T: Serialize + DeserializeOwned>(value: &T, words: &str) {
    let mut into = vec![9];
    let why = encode_message(value, &mut into, usize::MAX).unwrap_err();
    assert!(matches!(&why, EncodeError::Unencodable(why) if why.contains(words)), "{why}");
    assert_eq!(into, [9]);
}

#[test]
fn a_value_that_would_lose_a_field_is_refused_also_beside_values_that_json_lacks() {
    let beside = |seat| (f64::NAN, Some(None::<u8>), HashMap::from([((1, 2), u128::MAX)]), seat);
    sent(&beside(Seat::Any { row: 1 }));
    assert_refused(&beside(Seat::Fixed { row: 1, number: 2 }), "lose its field `3.number`");
}

#[test]
fn an_integer_that_would_be_rounded_is_refused() {
    sent(&(Number::<f64>::Integer(5), Number::<f32>::Integer(-5)));
    assert_refused(&Number::<f64>::Integer(i64::MAX), "rounded");
    assert_refused(&Number::<f32>::Integer((1 << 24) + 1), "rounded");
}

#[test]
fn an_omitted_field_that_would_get_another_value_is_refused() {
    #[derive(Serialize, Deserialize)]
    struct Profile {
        #[serde(default = "yes", skip_serializing_if = "std::ops::Not::not")]
        is_public: bool,
    }
    fn yes() -> bool {
        true
    }
    sent(&Profile { is_public: true });
    assert_refused(&Profile { is_public: false }, "gain the field `is_public`");
}

#[test]
fn a_type_may_reorder_prune_and_skip_its_values() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Lossy {
        All {
            sets: HashMap<(u8, i8), HashSet<u8>>,
            #[serde(deserialize_with = "tidy")]
            names: BTreeMap<String, Value>,
            #[serde(skip)]
            _local: u8,
            #[serde(skip_deserializing)]
            cache: BTreeMap<u8, u8>,
            #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
            total: Option<u8>,
        },
    }
    fn tidy<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, Value>, D::Error> {
        let mut names = BTreeMap::<String, Value>::deserialize(from)?;
        names.retain(|_, it| !it.is_null());
        names.extend(["x", "y"].map(|it| (it.into(), it.into())));
        Ok(names)
    }
    for total in [None, Some(1)] {
        let value = Lossy::All {
            sets: (0..9).map(|it| ((it, -1), (0..it).collect())).collect(),
            names: [("a".into(), Value::Null)].into(),
            _local: 1,
            cache: [(1, 2)].into(),
            total,
        };
        received::<Lossy>(&sent(&value)).unwrap();
    }
}

#[test]
fn hash_maps_and_nan_keep_their_bytes() {
    let sets: HashMap<(u8, u8), HashSet<_>> =
        (0..30).map(|it| ((it, 1), (0..it).map(|it| (it, Some(30 - it))).collect())).collect();
    let value = (sets, f32::NAN, vec![1_u8; 5000]);
    assert_eq!(sent(&value), encoded(&value));
}

#[test]
fn a_field_may_be_skipped_in_and_beside_a_flattened_struct() {
    #[derive(Serialize, Deserialize)]
    struct Ticket {
        #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
        cache: Vec<u8>,
        #[serde(flatten)]
        booking: Booking,
    }
    #[derive(Serialize, Deserialize)]
    struct Booking {
        seat: Seat,
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        total: Option<u8>,
    }
    let ticket = |seat| Ticket { cache: vec![1], booking: Booking { seat, total: Some(2) } };
    received::<Ticket>(&sent(&ticket(Seat::Any { row: 1 }))).unwrap();
    assert_refused(&ticket(Seat::Fixed { row: 1, number: 2 }), "lose its field `seat.number`");
}

#[test]
fn an_item_of_a_set_does_not_gain_the_field_of_another() {
    /// Each copy differs, as that of an address does in a trial.
    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Peer(#[serde(deserialize_with = "inverted")] u8);
    fn inverted<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
        u8::deserialize(from).map(|it| !it)
    }
    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Route {
        to: Peer,
        #[serde(skip_serializing_if = "Option::is_none")]
        via: Option<Peer>,
    }
    let routes = [Route { to: Peer(1), via: None }, Route { to: Peer(2), via: Some(Peer(3)) }];
    sent(&std::collections::BTreeSet::from(routes));
}
