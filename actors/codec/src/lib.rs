//! The encoding of messages: bincode 2 with variable-length integers, little endian.
//!
//! Values are identified by position, not by name. So a message with an added field is a different
//! message: version messages as enums. [`encode`] and [`decode`] know only this form.
//!
//! Some values cannot be read by position: a `serde_json::Value`, and those with serde's `tag`,
//! `untagged`, `flatten` or `skip_serializing_if`. A node sends a message that contains one in a
//! second form, which has names and describes itself, as JSON does. To find that out, the sender
//! decodes and drops a copy of the first messages of each type. It also reads each message with
//! names back, and refuses one that would arrive as another value.
//!
//! bincode reads and writes the integers and floats. Containers are encoded here, with the same
//! bytes as bincode would write, which a test checks. Untrusted input needs limits that bincode
//! does not have:
//!
//! * **Memory.** Lengths in the input are not trusted. A string or byte array is a slice of the
//!   existing input. All sequences of a message together reserve memory for at most as many
//!   elements as the message has bytes.
//! * **Stack.** Nesting is counted, and rejected beyond [`Limits::depth_max`].
//! * **Time.** An element that takes no bytes costs an attacker nothing, so a message may have at
//!   most [`Limits::empty_elements_max`] of them.
//! * **Trailing data.** Bytes after the value are rejected.
//!
//! [`encode`] applies the same limits. So a message that the receiver would reject is an error for
//! the sender, which can react to it.

// For maintainers: `choice` selects the form of a message, and the key of an entity always travels by position.
// `comparison` finds out whether a value changes when its own type reads it. Messages and durable actors
// use it. `state` encodes the states of moving entities.

mod bytes;
mod choice;
mod comparison;
mod containers;
mod decoder;
mod encoder;
mod error;
mod fault;
mod form;
mod hash;
mod input;
mod level;
mod lossless;
mod output;
mod parts;
#[doc(hidden)]
pub mod pass;
mod read_back;
mod sampler;
mod sites;
mod state;
mod token;
mod variants;

/// Limits on the structure of a decoded message, which protect against untrusted input.
///
/// In effect, they are part of the protocol: a message that one node may send and another one
/// rejects is lost. So change them on all nodes of a cluster or on none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum depth of nested values. From the message to its innermost part, each of these counts
    /// as one level: a struct with fields, tuple, newtype, enum, `Some`, sequence and map. `Box`,
    /// `Arc` and plain values do not count.
    ///
    /// This limits the use of the stack. One level of a recursive type takes 0.5 to 1 KiB in a
    /// debug build, or about ten times the size of the type if that is more. An optimized build
    /// takes a third of that. Default: 64, with which a type of 1 KiB takes 0.6 MiB of the 2 MiB of
    /// a tokio thread. A long linked list exceeds the limit: send a `Vec` instead.
    pub depth_max: usize,

    /// Maximum number of elements and map keys in a message that take no bytes in the encoding,
    /// such as those of a `Vec<()>`.
    ///
    /// This limits the time that a short message can take. Default: 65,536, which take less than a
    /// millisecond in an optimized build.
    pub empty_elements_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { depth_max: 64, empty_elements_max: 65_536 }
    }
}

#[cfg(test)]
mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

#[doc(hidden)]
pub use choice::{encode_answer, encode_for, encode_message, encode_with_names};
pub use error::{DecodeError, EncodeError};
#[doc(hidden)]
pub use form::{Reader, decode_message, decode_named_state};

use decoder::Decoder;
use encoder::Encoder;
use fault::Fault;
use input::Input;
use output::Output;

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::read_back::{check_names, check_value, damage_in_json};
    pub use crate::state::{EncodedState, decode_state, encode_state};

    pub mod comparison {
        pub use crate::comparison::{Comparison, Difference, Edit, Edits, Node, grouped, tokens};
    }
    pub mod hash {
        pub use crate::hash::{mixed, place};
    }
    pub mod lossless {
        pub use crate::lossless::{Issue, Issues, Null, NullCounts};
    }
    pub mod sampler {
        pub use crate::sampler::Sampler;
    }
}

/// The id of this format, on which two nodes agree in the handshake.
///
/// It stands for everything that determines the encoding of a value: bincode 2 with its standard
/// configuration.
pub const CODEC_ID: u16 = 1;

/// Appends the encoded `value` to `into`, using at most `bytes_max` bytes. Applies
/// [`Limits::default`].
///
/// Encoding stops at the first byte that exceeds the limit, so a huge value is rejected without
/// being buffered. The only memory allocated is that of `into`, unless a `Serialize` implementation
/// in `value` allocates some itself.
///
/// # Errors
/// Returns an [`EncodeError`]. After an error, or a panic in a `Serialize` implementation, `into`
/// has its previous content.
pub fn encode<T: Serialize + ?Sized>(
    value: &T,
    into: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    encode_within(value, into, bytes_max, Limits::default())
}

/// Does the same as [`encode`] for a receiver that decodes with other limits.
///
/// # Errors
/// Returns an [`EncodeError`]. `into` then has its previous content.
pub fn encode_within<T: Serialize + ?Sized>(
    value: &T,
    into: &mut Vec<u8>,
    bytes_max: usize,
    limits: Limits,
) -> Result<(), EncodeError> {
    let mut output = Output::new(into, bytes_max, &limits);
    value.serialize(Encoder::new(&mut output)).map_err(Fault::into_error)?;
    output.keep();
    Ok(())
}

/// Decodes a value that takes up all of `bytes`.
///
/// Safe for untrusted input: never panics or aborts, and takes time and memory in proportion to its
/// length. For types with sequences, multiply the memory by the size of an element. This holds if
/// `Deserialize` is derived for `T`, or written with the same care. A partly decoded value is
/// dropped.
///
/// # Errors
/// Returns a [`DecodeError`].
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limits: Limits) -> Result<T, DecodeError> {
    let mut input = Input::new(bytes, limits);
    match T::deserialize(Decoder::new(&mut input)) {
        Ok(value) if input.remaining() == 0 => Ok(value),
        Ok(_) => Err(DecodeError::TrailingBytes { bytes: input.remaining() }),
        Err(why) => Err(why.into_error()),
    }
}

/// Appends a head and a key by position, and then a message in its own form. Together they have at most `bytes_max`.
#[doc(hidden)]
#[inline]
pub fn encode_front(
    head: &impl Serialize,
    key: &(impl Serialize + DeserializeOwned),
    message: impl FnOnce(&mut Vec<u8>, usize) -> Result<(), EncodeError>,
    into: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), EncodeError> {
    let limits = Limits::default();
    let mut output = Output::new(into, bytes_max, &limits);
    (head, key).serialize(Encoder::new(&mut output)).map_err(Fault::into_error)?;
    if output.has_variant {
        read_back::check_key(key, output.into)?;
    }
    let room = bytes_max - output.bytes().len();
    message(output.into, room).map_err(|why| match why {
        EncodeError::TooLarge { .. } => EncodeError::TooLarge { bytes_max },
        other => other,
    })?;
    output.keep();
    Ok(())
}

/// Decodes the value with which `bytes` begin, and returns it with the rest.
#[doc(hidden)]
#[inline]
pub fn decode_front<T: DeserializeOwned>(
    bytes: &[u8],
    limits: Limits,
) -> Result<(T, &[u8]), DecodeError> {
    let mut input = Input::new(bytes, limits);
    let value = T::deserialize(Decoder::new(&mut input)).map_err(Fault::into_error)?;
    Ok((value, input.rest()))
}
