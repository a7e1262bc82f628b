//! The ids of mail. Each follows from its cause, so a turn that runs again after a restore sends the same ones.
//!
//! These functions never change. An id is odd if a caller may wait for the answer of the mail.

use std::collections::BTreeSet;
use std::sync::Arc;

use umbel_actors::__private::rendezvous::{mixed, place};

use crate::data::json;
use crate::data::rows::{Mail, Posted};
use crate::requests::request::Request;

/// The number that sets a turn apart from all others with its caller's id: those in other databases, and earlier ones.
///
/// The first use of an id in a store whose identity is 0 has none.
pub(crate) type Salt = Option<u64>;

/// Returns the salt of a turn, from the store's identity, and the name and the earlier uses of its caller's id.
pub(crate) fn salt(identity: i64, name: i64, uses: u64) -> Salt {
    (identity != 0 || uses != 0)
        .then(|| hash(identity, [name.cast_unsigned(), uses]).cast_unsigned())
}

/// Returns the hash under which the uses of an id are counted.
pub(crate) fn of_name(key: &str, id: &str) -> i64 {
    hash(0, [key, id].map(text))
}

/// Returns the id of a request. The mail of a tell has it too.
pub(crate) fn of_request(kind: &str, request: &Request, salt: Salt) -> i64 {
    match &request.once {
        Some((id, digest)) => {
            hash(*digest, [kind, &request.key, id].map(text).into_iter().chain(salt)) | 1
        }
        None => request.token.cast_signed() & !1,
    }
}

/// Gives ids to the mail of a turn. Only equal messages to one actor depend on their positions.
pub(crate) fn assign(cause: i64, mail: &mut [Posted]) {
    let mut used = BTreeSet::new();
    for Posted { kind, mail } in mail {
        let name = mail.name.as_deref().unwrap_or_default();
        let parts = [text(kind), text(&mail.key), text(name), json::digest(&mail.message)];
        let first = hash(cause, parts);
        let last = used.range((first, 0)..=(first, u64::MAX)).next_back();
        let position = last.map_or(0, |(_, position)| position + 1);
        used.insert((first, position));
        mail.id = hash(first, [position]) & !1;
    }
}

/// Returns the id of the tick at `due`.
pub(crate) fn of_tick(previous: i64, due: i64) -> i64 {
    hash(previous, [due.cast_unsigned()]) & !1
}

/// Returns whether the turn of this mail stores its answer.
pub(crate) fn keeps_answer(mail: &Mail) -> bool {
    mail.id & 1 == 1 && mail.name.is_none()
}

/// Returns the id of the receipt with that answer.
pub(crate) fn of_answer(mail: i64) -> Arc<str> {
    format!("$umbel/{mail:016x}").into()
}

fn hash(seed: i64, parts: impl IntoIterator<Item = u64>) -> i64 {
    let step = |sum: u64, part| mixed(sum.wrapping_add(0x9e37_79b9_7f4a_7c15) ^ part);
    parts.into_iter().fold(mixed(seed.cast_unsigned()), step).cast_signed()
}

fn text(text: &str) -> u64 {
    place(text.as_bytes())
}
