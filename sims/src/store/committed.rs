//! The rows of a kind, as an invariant sees them.

use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use umbel_durable::Durable;
use umbel_durable::store::{Listing, NEVER, State, Tables, Waiting};

use super::Server;
use crate::seen::RowsSeen;

/// The committed states and the stored mail of the durable actors `A`, at one instant.
/// [`Snapshot::durable`](crate::Snapshot::durable) returns them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Committed<A> {
    /// The states, by key. An actor that has never changed, or was deleted, has none.
    pub states: BTreeMap<String, A>,
    /// The keys of the states that `A` cannot decode.
    pub unreadable: Vec<String>,
    /// The messages, reminders and dead letters for these actors.
    pub mail: Vec<StoredMail>,
}

/// A message that is stored, and has not taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredMail {
    /// The key of the receiver.
    pub key: String,
    /// The message. The call of a method is `{"method": {"argument": ..}}`.
    pub message: Value,
    /// The name, if the message is a reminder.
    pub reminder: Option<String>,
    /// The number of attempts that have failed.
    pub attempts: u32,
    /// True for a dead letter.
    pub is_dead: bool,
}

/// The rows of a kind, whose states are not decoded.
#[derive(Clone, Default)]
pub(super) struct Rows {
    pub(super) states: Vec<(Arc<str>, State)>,
    pub(super) mail: Vec<StoredMail>,
}

impl Server {
    pub(crate) fn committed<A: Durable>(&mut self) -> Committed<A> {
        self.is_read = true;
        let of_database =
            if self.claimants.contains_key(A::KIND) { None } else { self.databases.rows(A::KIND) };
        let Rows { states, mail } =
            of_database.unwrap_or_else(|| Rows::of(self.data.tables(), A::KIND));
        let mut all = Committed { states: BTreeMap::new(), unreadable: Vec::new(), mail };
        for (key, state) in states {
            match decode(&state) {
                Some(actor) => _ = all.states.insert(key.to_string(), actor),
                None => all.unreadable.push(key.to_string()),
            }
        }
        self.rows_seen.entry(type_name::<A>()).or_default().add(RowsSeen {
            has_states: !all.states.is_empty(),
            has_unreadable: !all.unreadable.is_empty(),
            has_mail: !all.mail.is_empty(),
        });
        all
    }
}

impl Rows {
    fn of(tables: &Tables, kind: &str) -> Self {
        let stored = |Waiting { mail, .. }| StoredMail {
            key: mail.key.to_string(),
            message: serde_json::from_str(&mail.message).unwrap_or_default(),
            reminder: mail.name.as_deref().map(str::to_owned),
            attempts: mail.attempts,
            is_dead: mail.due == NEVER,
        };
        let page = |last: Option<&(Arc<str>, State)>| {
            tables.states(kind, last.map(|(key, _)| &**key), usize::MAX)
        };
        Self { states: pages(page), mail: all_mail(tables, kind).into_iter().map(stored).collect() }
    }
}

/// Returns all mail of a kind.
pub(super) fn all_mail(tables: &Tables, kind: &str) -> Vec<Waiting> {
    pages(|last: Option<&Waiting>| {
        let after = last.map(Waiting::place);
        tables.mail(&Listing { kind: kind.into(), only_dead: false, after, limit: usize::MAX })
    })
}

/// Returns the rows of all pages. `page` returns those that follow a row.
fn pages<T>(page: impl Fn(Option<&T>) -> Vec<T>) -> Vec<T> {
    let mut rows = Vec::new();
    loop {
        let next = page(rows.last());
        if next.is_empty() {
            return rows;
        }
        rows.extend(next);
    }
}

fn decode<A: Durable>(State { format, json }: &State) -> Option<A> {
    if *format >= A::FORMAT {
        return serde_json::from_str(json).ok().filter(|_| *format == A::FORMAT);
    }
    let mut value = serde_json::from_str(json).ok()?;
    A::upgrade(*format, &mut value).ok()?;
    serde_json::from_value(value).ok()
}
