//! Types that read their own bytes by position without an error, but as another value.

use std::cell::Cell;
use std::collections::HashSet;

use serde::{Deserializer, Serializer};

use super::names::{received, sent};
use super::*;

/// serde counts the skipped variant when it writes, but not when it reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Skipping {
    Before,
    #[serde(skip)]
    _Local,
    First,
    Second,
    Paid(u8),
    Refunded(u8),
}

/// The usual way to tell a missing field of JSON from a null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Patch {
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "some")]
    limit: Option<Option<u32>>,
}

fn some<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u32>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

#[test]
fn a_variant_behind_a_skipped_one_stays_the_same() {
    use Skipping::*;
    assert_eq!(sent(&Before), [0]);
    for variant in [Before, First, Second, Paid(1), Refunded(1), First] {
        let value = (variant, (0..50).collect::<HashSet<u8>>());
        assert_eq!(received(&sent(&value)), Ok(value));
    }
}

#[test]
fn a_patch_keeps_its_three_states() {
    let patches = [Some(None), Some(Some(7)), None].map(|limit| Patch { limit });
    for patch in &patches {
        // By position, the 7 passes for the length of this text.
        let value = (patch.clone(), "sixsix".to_owned());
        assert_eq!(received(&sent(&value)), Ok(value));
    }
    assert_eq!(received(&sent(&patches)), Ok(patches));
}

#[test]
fn a_value_that_no_form_restores_is_refused() {
    let value = (Patch { limit: Some(None) }, Some(None::<u8>));
    received::<(Patch, Option<Option<u8>>)>(&sent(&value)).unwrap_err();
}

#[test]
fn a_value_that_its_type_corrects_keeps_its_bytes() {
    #[derive(Serialize, Deserialize)]
    struct Percent(#[serde(deserialize_with = "limited")] u8);
    fn limited<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
        u8::deserialize(from).map(|percent| percent.min(100))
    }
    assert_eq!(sent(&Percent(200)), [200]);
    let (variant, _): (Skipping, Percent) =
        received(&sent(&(Skipping::First, Percent(200)))).unwrap();
    assert_eq!(variant, Skipping::First);
}

#[test]
fn a_plain_value_is_sent_as_it_was_first_written() {
    #[derive(Serialize, Deserialize)]
    struct Count(#[serde(serialize_with = "drained")] Cell<u8>);
    fn drained<S: Serializer>(count: &Cell<u8>, to: S) -> Result<S::Ok, S::Error> {
        count.take().serialize(to)
    }
    assert_eq!(sent(&Count(7.into())), [7]);
    assert_eq!(sent(&(Count(7.into()), Age(1))), [7, 1]);
    let (variant, _): (Skipping, Count) =
        received(&sent(&(Skipping::First, Count(7.into())))).unwrap();
    assert_eq!(variant, Skipping::First);
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Open {
    #[serde(alias = "Old")]
    Before,
    #[serde(skip)]
    _Local,
    Behind,
    #[serde(other)]
    Unknown,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Age(#[serde(deserialize_with = "older")] u8);

fn older<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
    u8::deserialize(from).map(|age| age.wrapping_add(1))
}

#[test]
fn a_variant_between_a_skipped_one_and_the_fallback_stays_the_same() {
    for value in [Open::Before, Open::Unknown, Open::Behind] {
        assert_eq!(received(&sent(&value)), Ok(value));
    }
}

#[test]
fn a_variant_beside_a_value_that_each_reading_changes_stays_the_same() {
    let bytes = std::collections::VecDeque::from(vec![7_u8; 5000]);
    let plain = (Skipping::Before, Age(1), bytes.clone());
    assert_eq!(sent(&plain), encoded(&plain));
    let named = sent(&(Skipping::First, Age(1), bytes.clone()));
    assert!(received(&named) == Ok((Skipping::First, Age(2), bytes)));
}

#[test]
fn a_reader_that_cannot_write_finds_a_shifted_variant() {
    type Arguments = (std::net::IpAddr, Open);
    for (variant, is_plain) in [(Open::Before, true), (Open::Behind, false)] {
        let value: Arguments = ([192, 0, 2, 1].into(), variant);
        let mut bytes = Vec::new();
        encode_for(Some(Reader::of::<Arguments>()), &value, &mut bytes, 100).unwrap();
        assert_eq!(bytes == encoded(&value), is_plain);
        assert_eq!(received(&bytes), Ok(value));
    }
}

#[test]
fn a_shifted_variant_that_is_too_large_with_names_is_refused() {
    let refused = encode_message(&Skipping::First, &mut Vec::new(), 2);
    assert_eq!(refused, Err(EncodeError::TooLarge { bytes_max: 2 }));
}

#[test]
fn a_key_that_would_be_read_as_another_is_refused() {
    let mut bytes = Vec::new();
    let mut send = |key| encode_front(&9_u8, &key, |_, _| Ok(()), &mut bytes, 100);
    send(Skipping::Before).unwrap();
    assert!(matches!(send(Skipping::First), Err(EncodeError::Unencodable(_))));
    assert_eq!(bytes, [9, 0]);
}
