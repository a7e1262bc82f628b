//! The check that a new version of a program can read all stored data.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::actors::Actors;
use crate::data::json::{self, StateType, Unknown};
use crate::durable::Durable;
use crate::durable::state::decode_state;
use crate::store::{Listing, StoreError};

const PAGE: usize = 1000;

/// Maximum number of rows that a report describes, and of the fields that it names.
const EXAMPLES_MAX: usize = 100;

/// The result of [`Actors::check`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checked {
    /// The number of states.
    pub states: u64,
    /// The number of stored messages, with reminders and dead letters.
    pub messages: u64,
    /// The number of those states and messages that this program cannot read.
    pub unreadable: u64,
    /// The key and the reason for each of the first 100 unreadable ones.
    pub examples: Vec<(Arc<str>, String)>,
    /// The number of readable states in which a nested value has an unknown field or variant. A turn that
    /// changes such a value can fail. If this program has removed that part, raise [`Durable::FORMAT`].
    pub partly_known: u64,
    /// The names of up to 100 stored fields of the state itself that this program does not read. If you have
    /// renamed one, the new field reads as its default: keep the stored name with serde's `rename`.
    ///
    /// Fields under serde's `tag`, `untagged` and `flatten` are not listed.
    pub unknown_fields: BTreeSet<String>,
}

impl<A: Durable> Actors<A> {
    /// Decodes all stored states and messages of the kind, and writes nothing. Call it from a new version of
    /// the program before you deploy that. It need not run the kind.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn check(&self) -> Result<Checked, StoreError> {
        let (store, mut checked) = (&self.client.shared.store, Checked::default());
        let mut after = None;
        while let page @ [.., (last, _)] = &*store.states(A::KIND, after.as_deref(), PAGE).await? {
            for (key, state) in page {
                checked.states += 1;
                match decode_state::<A>(state) {
                    Ok(decoded) => checked.add_fields(&decoded.unknown),
                    Err(why) => checked.add(key, "state", Some(why)),
                }
                if state.format == A::FORMAT && StateType::of::<A>().is_partly_known(&state.json) {
                    checked.partly_known += 1;
                }
            }
            after = Some(last.clone());
        }
        let mut listing =
            Listing { kind: A::KIND.into(), only_dead: false, after: None, limit: PAGE };
        loop {
            let page = store.mail(&listing).await?;
            let Some(last) = page.last() else { return Ok(checked) };
            listing.after = Some(last.place());
            for it in page {
                checked.messages += 1;
                let why = json::decode_message::<A::Message>(&it.mail.encoded()).err();
                checked.add(&it.mail.key, "message", why);
            }
        }
    }
}

impl Checked {
    fn add_fields(&mut self, unknown: &Unknown) {
        for name in unknown.names() {
            if self.unknown_fields.len() < EXAMPLES_MAX {
                self.unknown_fields.insert(name.clone());
            }
        }
    }

    fn add(&mut self, key: &Arc<str>, what: &str, why: Option<String>) {
        let Some(why) = why else { return };
        self.unreadable += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push((key.clone(), format!("{what}: {why}")));
        }
    }
}
