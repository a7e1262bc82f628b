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
fn a_plain_value_is_written_once() {
    #[derive(Serialize, Deserialize)]
    struct Count(#[serde(serialize_with = "drained")] Cell<u8>);
    fn drained<S: Serializer>(count: &Cell<u8>, to: S) -> Result<S::Ok, S::Error> {
        count.take().serialize(to)
    }
    assert_eq!(sent(&Count(7.into())), [7]);
}
