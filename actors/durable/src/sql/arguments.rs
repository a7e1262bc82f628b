//! The arguments of the calls that have long lists. Both databases take the same ones.

use serde::{Serialize, Serializer};

use crate::sql::search::Search;
use crate::sql::statement::Argument;
use crate::store::{
    Commit, LIST_BYTES, Listing, Lookup, Meta, NEVER, Place, Posted, Read, Which, shard_of, shards,
};

/// The way in which a commit sends its states, messages, answers and events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    /// One argument has the bytes of all values, and the lists have their positions.
    Packed,
    /// Each value is a string in its list, which SQLite must parse and unescape. A file in UTF-16 needs that.
    Escaped,
}

/// A value in its list.
enum Value<'a> {
    Packed { start: usize, bytes: usize },
    Escaped { name: &'static str, text: &'a str },
}

impl Serialize for Value<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Packed { start, bytes } => {
                serializer.collect_map([("start", start), ("bytes", bytes)])
            }
            Self::Escaped { name, text } => serializer.collect_map([(name, text)]),
        }
    }
}

#[derive(Serialize)]
struct Shard {
    shard: u8,
    stamp: i64,
    version: i64,
    events: u64,
}

#[derive(Serialize)]
struct Taken {
    shard: u8,
    due: i64,
    n: i64,
    id: i64,
}

#[derive(Serialize)]
struct State<'a> {
    key: &'a str,
    format: u32,
    #[serde(flatten)]
    state: Value<'a>,
}

#[derive(Serialize)]
struct Mail<'a> {
    kind: &'a str,
    shard: u8,
    due: i64,
    id: i64,
    sent: i64,
    attempts: u32,
    key: &'a str,
    #[serde(flatten)]
    message: Value<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    repeat: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    meta: Option<&'a Meta>,
}

#[derive(Serialize)]
struct Receipt<'a> {
    key: &'a str,
    id: &'a str,
    digest: i64,
    until: i64,
    #[serde(flatten)]
    answer: Value<'a>,
}

#[derive(Serialize)]
struct Event<'a> {
    shard: u8,
    number: u64,
    at: i64,
    key: &'a str,
    #[serde(flatten)]
    event: Value<'a>,
}

/// Returns the kind, the stamp, the shards, the taken mail, the forgotten reminders, the deleted actors,
/// the states, the mail, the receipts, the events and the packed values.
pub(crate) fn of_commit<'a>(commit: &'a Commit, values: Values) -> Vec<Argument> {
    // To SQLite, a part of no bytes at all is NULL. SQL counts from 1.
    let mut packed = vec![" "];
    let mut next = 2;
    let mut value = |name, text: &'a str| match values {
        Values::Escaped => Value::Escaped { name, text },
        Values::Packed => {
            let start = next;
            next += text.len();
            packed.push(text);
            Value::Packed { start, bytes: text.len() }
        }
    };
    let forgotten = || commit.forgotten.iter().map(|it| (&*it.key, it.name.as_deref()));
    vec![
        commit.kind.into(),
        commit.stamp.into(),
        Argument::list(commit.shards.iter().map(|it| Shard {
            shard: it.shard,
            stamp: it.stamp,
            version: it.version,
            events: it.events,
        })),
        Argument::list(commit.taken.iter().map(|&(Place { shard, due, n }, id)| Taken {
            shard,
            due,
            n,
            id,
        })),
        Argument::list(forgotten().filter(|(_, name)| name.is_some())),
        Argument::list(forgotten().filter_map(|(key, name)| name.is_none().then_some(key))),
        Argument::list(commit.states.iter().map(|(key, it)| State {
            key,
            format: it.format,
            state: value("state", &it.json),
        })),
        Argument::list(commit.mail.iter().map(|Posted { kind, mail }| Mail {
            kind,
            shard: shard_of(&mail.key),
            due: mail.due,
            id: mail.id,
            sent: mail.sent,
            attempts: mail.attempts,
            key: &mail.key,
            message: value("message", &mail.message),
            name: mail.name.as_deref(),
            repeat: mail.repeat.as_deref(),
            error: mail.error.as_deref(),
            meta: (mail.meta != Meta::default()).then_some(&mail.meta),
        })),
        Argument::list(commit.receipts.iter().map(|it| Receipt {
            key: &it.key,
            id: &it.id,
            digest: it.receipt.digest,
            until: it.until,
            answer: value("answer", &it.receipt.answer),
        })),
        Argument::list(commit.events.iter().map(|it| Event {
            shard: it.shard,
            number: it.number,
            at: it.at,
            key: &it.key,
            event: value("event", &it.json),
        })),
        Argument::Bytes(packed.concat()),
    ]
}

/// Returns the kind and the shards for stamps. The driver copies each argument several times, even an unused one.
pub(crate) fn of_stamps(read: &Read) -> Vec<Argument> {
    vec![read.kind.into(), Argument::list(&read.stamps)]
}

/// Returns the kind, the shards for stamps, the keys of states, the keys and ids of receipts, the shards
/// for mail, the skipped keys, the time, and the bounds of a list of mail and of all bytes.
pub(crate) fn of_read(read: &Read) -> Vec<Argument> {
    vec![
        read.kind.into(),
        Argument::list(&read.stamps),
        Argument::list(read.states.iter().map(|key| &**key)),
        Argument::list(read.receipts.iter().map(|(key, id)| [&**key, &**id])),
        Argument::list(&read.mail),
        Argument::list(read.skipped.iter().map(|key| &**key)),
        read.now.into(),
        read.mail_max.into(),
        LIST_BYTES.into(),
    ]
}

/// Returns the arguments of a read, the share of a key, the starts of the searches, and the bound of their steps.
pub(crate) fn of_search(search: &Search<'_>) -> Vec<Argument> {
    let Search { read, share, starts, .. } = search;
    let lists = shards().flat_map(|shard| [(shard, false), (shard, true)]);
    let lists = lists.take_while(|it| Some(it) <= starts.keys().next_back());
    let mut arguments = of_read(read);
    arguments.extend([
        share.rows_max.into(),
        share.bytes.into(),
        i64::from(share.in_order).into(),
        Argument::list(lists.map(|it| starts.get(&it))),
        search.steps_max.into(),
    ]);
    arguments
}

/// Returns the kind, the shards and keys, the ids, and the number of the ids that one key can have.
pub(crate) fn of_lookup(Lookup { kind, keys, ids, .. }: &Lookup) -> Vec<Argument> {
    vec![
        (*kind).into(),
        Argument::list(keys.iter().map(|key| (shard_of(key), &**key))),
        Argument::list(ids),
        // Each of the other keys has at least one.
        (ids.len().saturating_sub(keys.len()) + 1).into(),
    ]
}

/// Returns the kind, the place in each shard after which the page goes on, and its bounds.
pub(crate) fn of_listing(listing: &Listing) -> Vec<Argument> {
    let due = if listing.only_dead { NEVER } else { i64::MIN };
    let starts = shards().filter_map(|shard| {
        let start = Place { shard, due, n: i64::MIN };
        let start = listing.after.map_or(start, |after| after.max(start));
        (start.shard == shard).then_some((shard, start.due, start.n))
    });
    vec![
        listing.kind.as_str().into(),
        Argument::list(starts),
        listing.limit.into(),
        LIST_BYTES.into(),
    ]
}

/// Returns the lowest and the highest id of the chosen dead letters.
pub(crate) fn of_which(which: Which) -> [Argument; 2] {
    let ids = match which {
        Which::One(id) => [id, id],
        Which::All => [i64::MIN, i64::MAX],
    };
    ids.map(Argument::Number)
}
