//! The encoding of a spawned actor's arguments, which the table stores.
//!
//! Only a node that offers the kind has the `Deserialize` that shows whether the arguments need names. Any
//! other node stores *both forms*: that by position, that with names, the length of the first, and a mark.
//! If they are too large for that, a [trial](super::trial) on another node chooses one form.

use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::codec::{self, DecodeError, EncodeError, Limits, Reader};

use crate::grants::ARGUMENT_BYTES_MAX;

/// The end of both forms, with their version.
const BOTH: &[u8] = b"\xffB1";

/// Encodes arguments for the table. `reader` is that of their kind, if this node offers it.
pub(crate) fn encode(
    arguments: &impl Serialize,
    reader: Option<Reader>,
) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = Vec::new();
    codec::encode_for(reader, arguments, &mut bytes, ARGUMENT_BYTES_MAX)?;
    let end = [&(bytes.len() as u16).to_le_bytes(), BOTH].concat();
    let room = ARGUMENT_BYTES_MAX.saturating_sub(bytes.len() + end.len());
    if reader.is_none() && codec::encode_with_names(arguments, &mut bytes, room).is_ok() {
        bytes.extend(end);
    }
    Ok(bytes)
}

/// Returns the form with names, unless `encoded` has it.
pub(crate) fn alternative(
    arguments: &impl Serialize,
    encoded: &[u8],
) -> Option<Result<Vec<u8>, EncodeError>> {
    if split(encoded).is_some() {
        return None;
    }
    let mut named = Vec::new();
    let written = codec::encode_with_names(arguments, &mut named, ARGUMENT_BYTES_MAX);
    (written.is_err() || named != encoded).then(|| written.map(|()| named))
}

pub(super) fn decode<A: DeserializeOwned>(bytes: &[u8]) -> Result<A, DecodeError> {
    let decode = |bytes| codec::decode_message(bytes, Limits::default());
    // Arguments in one form can end like both by chance, so that reading comes first.
    decode(bytes).or_else(|why| {
        let (plain, named) = split(bytes).ok_or(why)?;
        // A type can read the wrong form without an error, as another value.
        decode(if Reader::of::<A>().needs_names(plain, named) { named } else { plain })
    })
}

fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (forms, len) = bytes.strip_suffix(BOTH)?.split_last_chunk()?;
    forms.split_at_checked(u16::from_le_bytes(*len).into())
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Id {
        Number(u32),
    }

    #[test]
    fn the_stored_forms_of_arguments_never_change() {
        let both = [&[7][..], &[255; 128], b"N1\x03\x07\x01\x00\xffB1"].concat();
        assert_eq!(encode(&Id::Number(7), None).unwrap(), both);
        assert_eq!((decode(&both), decode(&both)), (Ok(7_u32), Ok(Id::Number(7))));
        assert_eq!(encode(&Id::Number(7), Some(Reader::of::<Id>())).unwrap(), b"\xffN1\x03\x07");
    }

    #[test]
    fn a_tagged_struct_in_both_forms_is_not_misread_at_any_length() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "type")]
        struct Log {
            level: u8,
            text: String,
        }
        for len in 0..200 {
            let log = Log { level: 1, text: "x".repeat(len) };
            assert_eq!(decode(&encode(&log, None).unwrap()), Ok(log));
        }
    }

    #[test]
    fn plain_arguments_in_both_forms_survive_the_renaming_of_a_variant() {
        #[derive(Serialize)]
        enum Before {
            Quick,
        }
        #[derive(Debug, PartialEq, Deserialize)]
        enum After {
            Fast,
            #[serde(other)]
            Unknown,
        }
        assert_eq!(decode(&encode(&Before::Quick, None).unwrap()), Ok(After::Fast));
    }

    #[test]
    fn a_variant_behind_a_skipped_one_arrives_from_any_node() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        enum Plan {
            #[serde(skip)]
            _Draft,
            Free,
            Paid,
        }
        for reader in [None, Some(Reader::of::<Plan>())] {
            assert_eq!(decode(&encode(&Plan::Free, reader).unwrap()), Ok(Plan::Free));
        }
    }

    #[test]
    fn plain_arguments_in_one_form_keep_their_bytes_and_their_limit() {
        assert_eq!(encode(&7_u32, Some(Reader::of::<u32>())).unwrap(), [7]);
        let longest = "x".repeat(ARGUMENT_BYTES_MAX - 3);
        assert_eq!(decode(&encode(&longest, None).unwrap()), Ok(longest));
        let alike = b"\x00\x01\x00\xffB1".to_vec();
        assert_eq!(decode(&encode(&alike, Some(Reader::of::<Vec<u8>>())).unwrap()), Ok(alike));
    }
}
