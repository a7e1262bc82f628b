//! The encoding of a member's value: the codec's named form, without the escapes before it.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, DecodeError, EncodeError};
use crate::live::error::FeedError;

pub(super) type Value = Arc<[u8]>;

pub(super) const VALUE_BYTES_MAX: usize = 4 << 10;

/// The start of the named form. It is longer than most values, so it is neither kept nor sent.
const ESCAPES: &[u8] = &[u8::MAX; 128];

/// Encodes a value, and checks that its own type can read it.
pub(super) fn encode<V: Serialize + DeserializeOwned>(value: &V) -> Result<Value, FeedError> {
    let mut bytes = Vec::new();
    codec::encode_with_names(value, &mut bytes, ESCAPES.len() + VALUE_BYTES_MAX)
        .map_err(unencodable)?;
    codec::__private::check_names(value, &bytes).map_err(unencodable)?;
    let named = bytes.strip_prefix(ESCAPES).expect("the named form begins with the escapes");
    decode::<V>(named).map_err(undecodable)?;
    Ok(named.into())
}

/// Decodes a value, and skips the fields that `V` lacks.
pub(super) fn decode<V: DeserializeOwned>(value: &[u8]) -> Result<V, DecodeError> {
    codec::decode_named_state(&[ESCAPES, value].concat())
        .unwrap_or_else(|| Err(DecodeError::Malformed("it has no names".to_owned())))
}

fn unencodable(why: EncodeError) -> FeedError {
    FeedError::Failed(match why {
        EncodeError::TooLarge { .. } => {
            format!("the value of a member has more than {VALUE_BYTES_MAX} bytes")
        }
        why => format!("the value of a member cannot be encoded ({why})"),
    })
}

fn undecodable(why: DecodeError) -> FeedError {
    FeedError::Failed(format!("the value of a member cannot be decoded by its own type ({why})"))
}
