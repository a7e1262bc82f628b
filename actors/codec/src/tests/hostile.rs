use std::cell::Cell;
use std::collections::BTreeSet;

use serde::de::{DeserializeSeed, Deserializer, Error as _, SeqAccess, Visitor};

use super::*;

/// Wrong lengths: one too many, and lengths that would abort an allocator or overflow a product.
const LIES: [u64; 6] = [4, 1 << 20, 1 << 32, 1 << 46, u64::MAX / 8, u64::MAX];

/// Decodes each wrong length, followed by three bytes of content.
fn rejects_wrong_lengths<T: DeserializeOwned + std::fmt::Debug + PartialEq>() {
    for lie in LIES {
        let bytes = [length(lie), vec![0; 3]].concat();
        assert_eq!(decoded::<T>(&bytes), Err(DecodeError::Truncated), "length {lie}");
    }
}

#[test]
fn a_string_with_a_wrong_length_is_truncated() {
    rejects_wrong_lengths::<String>();
    rejects_wrong_lengths::<Box<str>>();
}

#[test]
fn a_vec_of_bytes_with_a_wrong_length_is_truncated() {
    rejects_wrong_lengths::<Vec<u8>>();
    rejects_wrong_lengths::<std::ffi::CString>();
}

#[test]
fn a_vec_of_numbers_with_a_wrong_length_is_truncated() {
    rejects_wrong_lengths::<Vec<u64>>();
    rejects_wrong_lengths::<Vec<[u128; 8]>>();
}

#[test]
fn a_map_with_a_wrong_length_is_truncated() {
    rejects_wrong_lengths::<HashMap<u64, u64>>();
    rejects_wrong_lengths::<BTreeMap<u8, ()>>();
    rejects_wrong_lengths::<BTreeSet<String>>();
}

#[test]
fn nested_wrong_lengths_are_truncated() {
    for lie in LIES {
        let bytes = [length(lie), length(lie), length(lie), vec![1]].concat();
        assert_eq!(decoded::<Vec<Vec<Vec<u64>>>>(&bytes), Err(DecodeError::Truncated));
        assert_eq!(decoded::<Vec<(Vec<u8>, String)>>(&bytes), Err(DecodeError::Truncated));
    }
}

/// A type that reads sequences of sequences without end, and records how many elements it was told
/// to expect.
#[derive(Clone, Copy)]
struct Hints<'a>(&'a Cell<usize>);

impl<'de> DeserializeSeed<'de> for Hints<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Hints<'_> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        self.0.set(self.0.get() + seq.size_hint().ok_or_else(|| A::Error::custom("no hint"))?);
        while seq.next_element_seed(self)?.is_some() {}
        Ok(())
    }
}

/// Returns the sum of the size hints. Collections reserve memory for them, so this is the limit of
/// the memory that a message makes them reserve.
fn elements_reserved_for(bytes: &[u8]) -> usize {
    let hints = Cell::new(0);
    let _ = Hints(&hints).deserialize(Decoder::new(&mut Input::new(bytes, Limits::default())));
    hints.get()
}

#[test]
fn nested_wrong_lengths_reserve_at_most_one_element_per_byte() {
    let mut bytes = Vec::new();
    for _ in 0..60 {
        bytes.extend(length(u64::MAX));
    }
    bytes.resize(100_000, 0);
    assert_eq!(elements_reserved_for(&bytes), bytes.len());
}

#[test]
fn consecutive_wrong_lengths_reserve_at_most_one_element_per_byte() {
    // All inner sequences are empty, except for the last ones, whose lengths are wrong.
    let bytes = [length(1000), vec![0; 900], [length(90)].concat(), vec![250; 500]].concat();
    assert!(elements_reserved_for(&bytes) <= bytes.len());
}

#[test]
fn a_valid_message_reserves_memory_for_all_its_elements() {
    let honest = vec![vec![vec![(); 0]; 5]; 4];
    // Four sequences in the outermost one, five in each of those, and none in the innermost.
    assert_eq!(elements_reserved_for(&encoded(&honest)), 4 + 4 * 5);
}

proptest::proptest! {
    #[test]
    fn any_input_reserves_at_most_one_element_per_byte(
        bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..200),
    ) {
        proptest::prop_assert!(elements_reserved_for(&bytes) <= bytes.len());
    }
}

#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
struct Skipped {
    #[serde(skip)]
    number: u64,
}

/// Checks that a message at the budget is accepted, and one that exceeds it by one element is
/// rejected.
fn rejects_floods<T: DeserializeOwned + std::fmt::Debug>() {
    let limits = Limits { empty_elements_max: 100, ..Limits::default() };
    let too_many = DecodeError::TooManyEmpty { empty_elements_max: 100 };
    decode::<T>(&length(100), limits).expect("the whole budget can be used");
    for flood in [101, 1 << 30, u64::MAX] {
        assert_eq!(decode::<T>(&length(flood), limits).unwrap_err(), too_many);
    }
    let too_many = DecodeError::TooManyEmpty { empty_elements_max: 65_536 };
    assert_eq!(decoded::<T>(&length(1 << 30)).unwrap_err(), too_many);
}

#[test]
fn a_flood_of_units_is_rejected() {
    rejects_floods::<Vec<()>>();
    rejects_floods::<BTreeSet<()>>();
}

#[test]
fn a_flood_of_structs_without_bytes_is_rejected() {
    rejects_floods::<Vec<Marker>>();
    rejects_floods::<Vec<Skipped>>();
    rejects_floods::<Vec<((), [Marker; 3])>>();
}

#[test]
fn a_flood_of_map_entries_without_bytes_is_rejected() {
    rejects_floods::<BTreeMap<(), ()>>();
    rejects_floods::<HashMap<Skipped, Marker>>();
}

#[test]
fn a_flood_of_keys_without_bytes_is_rejected_even_if_values_take_some() {
    let bytes = [length(200), vec![7; 200]].concat();
    let limits = Limits { empty_elements_max: 100, ..Limits::default() };
    let too_many = DecodeError::TooManyEmpty { empty_elements_max: 100 };
    assert_eq!(decode::<BTreeMap<(), u8>>(&bytes, limits), Err(too_many));
}

#[test]
fn nested_floods_share_one_budget() {
    let bytes = [length(11), length(10).repeat(11)].concat();
    let limits = Limits { empty_elements_max: 110, ..Limits::default() };
    assert_eq!(decode::<Vec<Vec<()>>>(&bytes, limits).unwrap().concat().len(), 110);
    let limits = Limits { empty_elements_max: 109, ..limits };
    let too_many = DecodeError::TooManyEmpty { empty_elements_max: 109 };
    assert_eq!(decode::<Vec<Vec<()>>>(&bytes, limits), Err(too_many));
}

#[test]
fn elements_with_bytes_do_not_use_the_budget() {
    let limits = Limits { empty_elements_max: 0, ..Limits::default() };
    assert_eq!(decode::<Vec<u8>>(&encoded(&vec![1_u8; 1000]), limits).unwrap().len(), 1000);
    assert_eq!(decode::<Rich>(&encoded(&rich()), limits), Ok(rich()));
}
