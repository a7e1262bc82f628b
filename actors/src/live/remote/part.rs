//! The format of the messages between a pump and its reader.

use serde::{Deserialize, Serialize};

use super::AnyItem;
use crate::codec::{self, DecodeError, EncodeError, Limits};
use crate::live::error::FeedError;
use crate::message::ask::reply::Reply;
use crate::wire::ActorPath;

/// The version of the format. It takes the place of a message's fingerprint.
pub(super) const VERSION: u32 = 1;

/// Maximum number of items in a batch.
pub(super) const BATCH_ITEMS_MAX: usize = 1024;

/// The room that items leave in a message for a receipt.
const RECEIPT_BYTES_MAX: usize = 16;

/// A part of a message, which is any sequence of them.
#[derive(Serialize, Deserialize)]
pub(super) enum Part {
    /// The reader with this path takes the feed.
    Claim(ActorPath),
    /// The reader wants one batch.
    Pull,
    /// The last part from the reader.
    Close,
    /// An item follows, with this length in little endian.
    Item([u8; 4]),
    /// The last part from the pump, with the number of all items if the feed is complete.
    End(Result<u64, FeedError>),
    /// An ask that is answered on arrival, so that the sender learns of a refused message.
    Receipt(Reply<()>),
}

/// The parts of a message, each with the bytes of its item.
pub(super) type Parts<'a> = Vec<(Part, &'a [u8])>;

/// Appends an item in at most `room` bytes. After an error, `into` has its previous content.
pub(super) fn write_item(
    item: &dyn AnyItem,
    into: &mut Vec<u8>,
    room: usize,
) -> Result<(), EncodeError> {
    let before = into.len();
    codec::encode(&Part::Item([0; 4]), into, room)?;
    let start = into.len();
    let room = room.saturating_sub(start - before + RECEIPT_BYTES_MAX).min(u32::MAX as usize);
    item.encode(into, room).inspect_err(|_| into.truncate(before))?;
    let length = (into.len() - start) as u32;
    into[start - 4..start].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

pub(super) fn read(mut message: &[u8], limits: Limits) -> Result<Parts<'_>, DecodeError> {
    let mut parts = Vec::new();
    while !message.is_empty() {
        if parts.len() > BATCH_ITEMS_MAX {
            return Err(DecodeError::TrailingBytes { bytes: message.len() });
        }
        let (part, rest) = codec::decode_front(message, limits)?;
        let length = if let Part::Item(length) = part { u32::from_le_bytes(length) } else { 0 };
        let (item, rest) = rest.split_at_checked(length as usize).ok_or(DecodeError::Truncated)?;
        parts.push((part, item));
        message = rest;
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &[u8] = &[0, 1, b'a', 2, 3, 1, 2, 4, 0, 9, 3, 1, 0, 0, 0, 7];

    #[test]
    fn the_parts_of_version_1_keep_their_bytes() {
        let path = ActorPath { node: "a".into(), incarnation: 2, actor: 3 };
        let mut bytes = Vec::new();
        for part in [Part::Claim(path), Part::Pull, Part::Close, Part::End(Ok(9))] {
            codec::encode(&part, &mut bytes, 100).unwrap();
        }
        write_item(&7_u8, &mut bytes, 100).unwrap();
        assert_eq!(bytes, VERSION_1);
        assert_eq!(read(VERSION_1, Limits::default()).unwrap()[4].1, [7]);
    }

    #[test]
    fn a_message_with_a_cut_item_or_too_many_parts_is_refused() {
        assert!(read(&VERSION_1[..VERSION_1.len() - 1], Limits::default()).is_err());
        assert!(read(&[1; 2 * BATCH_ITEMS_MAX], Limits::default()).is_err());
    }
}
