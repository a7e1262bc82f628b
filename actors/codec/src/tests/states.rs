//! The states of moving entities.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::{IpAddr, Ipv6Addr, SocketAddrV6};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::__private::{EncodedState, decode_state, encode_state};
use crate::{DecodeError, EncodeError};

const BYTES_MAX: usize = 1 << 20;

macro_rules! states {
    ($($state:item)*) => {$(#[derive(Debug, PartialEq, Serialize, Deserialize)] $state)*};
}

states! {
    struct Cents(u64);
    struct Age(#[serde(deserialize_with = "older")] u8);
}

fn older<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
    u8::deserialize(from).map(|age| age + 1)
}

/// Returns the state that a version with the type `U` reads. The sender must have no doubt.
#[track_caller]
fn moved<T: Serialize + DeserializeOwned, U: DeserializeOwned>(
    state: &T,
) -> Result<U, DecodeError> {
    let EncodedState { bytes, doubt } = encode_state(state, BYTES_MAX).unwrap();
    assert_eq!(doubt, None);
    decode_state(&bytes)
}

#[track_caller]
fn arrives<T: Serialize + DeserializeOwned + PartialEq + Debug>(state: T) {
    assert_eq!(moved(&state), Ok(state));
}

/// Returns the state that arrives, and the doubt of its sender.
#[track_caller]
fn doubted<T: Serialize + DeserializeOwned>(state: &T) -> (T, String) {
    let EncodedState { bytes, doubt } = encode_state(state, BYTES_MAX).unwrap();
    (decode_state(&bytes).unwrap(), doubt.unwrap())
}

#[track_caller]
fn refusal<T: Serialize + DeserializeOwned>(state: &T) -> String {
    encode_state(state, BYTES_MAX).unwrap_err().to_string()
}

#[test]
fn the_bytes_of_a_state_are_fixed_and_others_are_rejected() {
    states! {
        struct Linked { #[serde(rename = "@id")] id: Vec<Option<char>> }
    }
    let state = Linked { id: vec![Some('a'), None] };
    let bytes = b"\xffN1\x0a\x01\x07\x03@id\x09\x02\x01\x0ca\x0b\x00";
    assert_eq!(encode_state(&state, BYTES_MAX).unwrap().bytes, bytes);
    assert_eq!(decode_state(bytes), Ok(state));
    for len in 0..bytes.len() {
        decode_state::<Linked>(&bytes[..len]).unwrap_err();
    }
    decode_state::<u8>(b"\xffN1\x03\x07\x02").unwrap_err();
}

#[test]
fn nested_options_arrive_unchanged() {
    arrives(vec![None, Some(None), Some(Some(None)), Some(Some(Some(0_u8)))]);
    arrives((Some(()), None::<()>, Some(Value::Null)));
}

#[test]
fn an_option_that_is_made_for_json_keeps_its_null() {
    fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
        Option::deserialize(from).map(Some)
    }
    states! {
        struct Patch {
            #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
            limit: Option<Option<u8>>,
        }
    }
    for limit in [None, Some(None), Some(Some(1))] {
        arrives(Patch { limit });
    }
}

#[test]
fn numbers_of_each_width_arrive_unchanged() {
    arrives((u128::MAX, 0_u128, i128::MIN, -1_i128, u64::MAX, i8::MIN, f64::INFINITY, 0.1_f32));
    let (nan, zero): (f32, f64) = moved(&(-f32::NAN, -0.0_f64)).unwrap();
    assert_eq!((nan.to_bits(), zero.to_bits()), ((-f32::NAN).to_bits(), (-0.0_f64).to_bits()));
}

#[test]
fn maps_with_any_key_and_hash_sets_arrive_unchanged() {
    states! {
        #[derive(Eq, Hash)] enum Key { Unit, Pair(u8, bool), Named { id: u128 } }
    }
    arrives(HashMap::from([
        (Key::Unit, 1),
        (Key::Pair(1, true), 2),
        (Key::Named { id: 1 << 99 }, 3),
    ]));
    arrives(BTreeMap::from([(None, 'a'), (Some((-1_i8, vec!['b'])), 'c')]));
    arrives(BTreeMap::from([((), ())]));
    arrives(((0..50).collect::<HashSet<u8>>(), (0..50).zip(1..).collect::<HashMap<u8, u8>>()));
}

#[test]
fn tagged_flattened_and_sparse_states_arrive_unchanged() {
    states! {
        struct Inner { sum: Cents, limit: Option<Option<u8>>, by_id: HashMap<u8, char>, from: IpAddr }
        #[serde(tag = "type")] enum Internal { Card(Inner), Cash }
        #[serde(tag = "t", content = "c")] enum Adjacent { Card(Inner), Wide(u128) }
        #[serde(tag = "type")] struct Tagged { count: u8 }
        struct Flat { #[serde(flatten)] inner: Inner, #[serde(flatten)] rest: HashMap<String, Value> }
        struct Letters { #[serde(flatten)] all: HashMap<char, u8> }
        struct Sparse { #[serde(default, skip_serializing_if = "Vec::is_empty")] tags: Vec<u8>, n: u8 }
    }
    let from = Ipv6Addr::LOCALHOST.into();
    let inner = || Inner { sum: Cents(5), limit: Some(None), by_id: [(1, 'a')].into(), from };
    arrives([Internal::Card(inner()), Internal::Cash]);
    arrives([Adjacent::Card(inner()), Adjacent::Wide(u128::MAX)]);
    arrives(Tagged { count: 1 });
    arrives(Flat {
        inner: inner(),
        rest: [("a b".into(), json!({ "c": [null, -1, 0.5] }))].into(),
    });
    arrives(Letters { all: [('a', 1)].into() });
    arrives([Sparse { tags: vec![], n: 1 }, Sparse { tags: vec![2], n: 3 }]);
}

#[test]
fn an_untagged_enum_keeps_variants_that_json_would_confuse() {
    states! {
        #[serde(untagged)]
        enum Any { Nothing(()), Number(u8), Text(String), Letter(char), Maybe(Option<u8>) }
    }
    let variants = || {
        let text = Any::Text("a".into());
        [
            Any::Nothing(()),
            Any::Number(5),
            text,
            Any::Letter('a'),
            Any::Maybe(None),
            Any::Maybe(Some(5)),
        ]
    };
    arrives(variants());
    assert_eq!(moved(&(Age(1), variants())), Ok((Age(2), variants())));
}

#[test]
fn a_type_with_two_forms_travels_in_the_one_that_keeps_it_or_with_a_doubt() {
    /// Its form for people has only whole seconds.
    #[derive(Debug, PartialEq)]
    struct Millis(u64);

    impl Serialize for Millis {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let unit = if to.is_human_readable() { 1000 } else { 1 };
            to.serialize_u64(self.0 / unit)
        }
    }

    impl<'de> Deserialize<'de> for Millis {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            let unit = if from.is_human_readable() { 1000 } else { 1 };
            u64::deserialize(from).map(|count| Self(count * unit))
        }
    }

    arrives((Millis(1500), IpAddr::from(Ipv6Addr::LOCALHOST)));
    // Only the form for people has the scope.
    let scoped = SocketAddrV6::new(Ipv6Addr::LOCALHOST, 1, 0, 2);
    arrives(scoped);

    // No form keeps both parts of these states, so they must not move without a doubt.
    assert!(doubted(&(Millis(1500), scoped)).1.contains("no form restores"));
    states! {
        #[serde(tag = "type")] enum Peer { At { address: IpAddr } }
    }
    let peer = Peer::At { address: Ipv6Addr::LOCALHOST.into() };
    assert!(doubted(&(Millis(1500), peer)).1.contains("no form restores"));
}

#[test]
fn a_state_that_changes_on_purpose_moves_without_a_doubt() {
    states! {
        struct Cached { count: u8, #[serde(skip_deserializing)] cache: u8 }
        struct Clock(#[serde(serialize_with = "tick")] Cell<u8>);
    }
    fn tick<S: Serializer>(time: &Cell<u8>, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u8(time.replace(time.get() + 1))
    }
    assert_eq!(moved(&Age(1)), Ok(Age(2)));
    assert_eq!(moved(&Cached { count: 1, cache: 2 }), Ok(Cached { count: 1, cache: 0 }));
    moved::<_, Clock>(&Clock(Cell::new(0))).unwrap();
}

#[test]
fn a_new_version_may_add_remove_reorder_and_widen_fields() {
    states! {
        #[serde(tag = "type")] enum Payment { Card { sum: Cents } }
        #[serde(untagged)] enum Price { One(Cents), Many(Vec<u64>) }
        struct Old<T> { #[serde(rename = "@id")] id: u8, value: T, debt: Option<u8> }
        struct New<T> {
            points: Option<u8>,
            #[serde(default)] coupons: Vec<Option<char>>,
            value: T,
            #[serde(rename = "@id")] id: u64,
        }
    }
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: fn() -> T) {
        let old = |debt| Old { id: 7, value: value(), debt };
        let new = |coupons| New { points: None, coupons, value: value(), id: 7 };
        assert_eq!(moved(&old(Some(9))), Ok(new(vec![])));
        assert_eq!(moved(&new(vec![Some('a'), None])), Ok(old(None)));
    }
    check(|| Payment::Card { sum: Cents(5) });
    check(|| Price::One(Cents(5)));
}

#[test]
fn the_receiver_decides_on_a_state_that_its_own_type_cannot_read() {
    states! {
        struct Old { #[serde(rename(serialize = "sum"))] cents: u8 }
        struct New { points: Option<u8>, sum: u8 }
        #[serde(tag = "type")] enum Wide { Sum { cents: u128 } }
    }
    assert_eq!(moved(&Old { cents: 7 }), Ok(New { points: None, sum: 7 }));
    moved::<_, Old>(&Old { cents: 7 }).unwrap_err();
    // serde's buffer has no such numbers.
    moved::<_, Wide>(&Wide::Sum { cents: u128::MAX }).unwrap_err();
}

#[test]
fn a_state_is_refused_if_an_optional_field_has_another_name_for_writing() {
    states! {
        struct Paid { #[serde(default, rename(serialize = "sum"))] cents: u8 }
        enum Order { Open { #[serde(rename(serialize = "sum"))] cents: Option<u8> } }
        struct Flat { paid: Paid, #[serde(flatten)] rest: HashMap<String, u8> }
    }
    let paid = || Paid { cents: 7 };
    for why in [
        refusal(&paid()),
        refusal(&(Age(1), vec![Paid { cents: 0 }, paid(), paid()])),
        refusal(&Order::Open { cents: Some(7) }),
        refusal(&Flat { paid: paid(), rest: [("a".into(), 1)].into() }),
    ] {
        assert!(why.contains("it writes the field `cents` as `sum`"), "{why}");
    }
    assert_eq!(moved(&(Age(1), Paid { cents: 0 })), Ok((Age(2), Paid { cents: 0 })));
}

#[test]
fn a_state_is_refused_if_all_its_names_are_only_written() {
    states! {
        #[serde(rename_all(serialize = "kebab-case"))] enum Order { InProgress }
        #[serde(rename_all(serialize = "camelCase"))] struct Shop { open_orders: Option<Vec<Order>> }
    }
    let why = refusal(&Shop { open_orders: Some(vec![Order::InProgress]) });
    assert!(why.contains("`open_orders` as `openOrders`"), "{why}");
}

#[test]
fn a_state_is_refused_if_its_names_are_read_as_other_ones() {
    states! {
        struct Crossed {
            #[serde(rename(serialize = "b"))] a: u8,
            #[serde(rename(serialize = "a"))] b: u8,
        }
        enum Status { #[serde(rename(serialize = "paid"))] Paid, #[serde(other)] Unknown }
    }
    fn check<T: Serialize + DeserializeOwned>(state: T) {
        assert!(refusal(&state).contains("read as other ones"));
        // A state that changes with time could get this verdict by chance, so it is only doubted.
        assert!(doubted(&(Age(1), state)).1.contains("read as other ones"));
    }
    check(Crossed { a: 1, b: 2 });
    check(Status::Paid);
}

#[test]
fn a_field_that_is_only_read_does_not_get_the_value_of_one_that_is_only_written() {
    states! {
        struct Cart {
            #[serde(default = "ten", skip_serializing)] discount: u32,
            #[serde(skip_deserializing)] total: u32,
        }
    }
    fn ten() -> u32 {
        10
    }
    arrives(Cart { discount: 10, total: 0 });
    let (cart, doubt) = doubted(&Cart { discount: 10, total: 900 });
    assert_eq!(cart, Cart { discount: 10, total: 0 });
    assert!(doubt.contains("`total`, and does not read it"), "{doubt}");
}

#[test]
fn a_state_that_its_own_type_damages_moves_with_its_other_parts_and_a_doubt() {
    states! {
        #[serde(untagged)] enum Seat { Any { row: u8 }, Fixed { row: u8, number: u8 } }
    }
    let (state, doubt) = doubted(&(7_u8, Seat::Fixed { row: 1, number: 2 }));
    assert_eq!(state, (7, Seat::Any { row: 1 }));
    assert!(doubt.contains("lose its field `1.number`"), "{doubt}");
}

#[test]
fn a_state_beyond_a_limit_is_refused() {
    let nested = |depth| (0..depth).fold(Value::Null, |inner, _| json!([inner]));
    arrives(nested(64));
    assert_eq!(
        encode_state(&nested(65), BYTES_MAX).unwrap_err(),
        EncodeError::TooDeep { depth_max: 64 }
    );
    // The mark takes three bytes, and the head of the text two.
    encode_state(&"x".repeat(95), 100).unwrap();
    assert_eq!(
        encode_state(&"x".repeat(96), 100).unwrap_err(),
        EncodeError::TooLarge { bytes_max: 100 }
    );
}
