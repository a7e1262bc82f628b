//! Durable actors: the state, messages, reminders, events and answer of each turn commit together.
//!
//! ```
//! use std::time::Duration;
//! use serde::{Deserialize, Serialize};
//! use umbel::durable::{Turn, When};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Account { cents: u64 }
//!
//! #[umbel::actor(durable)]
//! impl Account {
//!     pub fn deposit(&mut self, cents: u64, turn: &mut Turn<Self>) {
//!         self.cents += cents;
//!         turn.remind("interest", When::After(Duration::from_secs(3600)), turn.me().deposit(1));
//!     }
//!
//!     pub fn transfer(&mut self, to: String, cents: u64, turn: &mut Turn<Self>) -> Result<(), String> {
//!         self.cents = self.cents.checked_sub(cents).ok_or("too little is left")?;
//!         turn.send(turn.to::<Account>(to).deposit(cents)); // commits with the withdrawal
//!         Ok(())
//!     }
//! }
//! ```
//!
//! | start here | for |
//! |---|---|
//! | [`Durables`] | running kinds of actors on a store |
//! | [`Actors`] | calling them; their events and dead letters |
//! | [`Turn`], [`When`] | messages, reminders and events in a handler |
//! | [`TestTurn`] | a unit test of a method, without a store |
//! | [`Options`] | concurrency, attempts and resources |
//! | [`Durable`] | an actor with a message type of its own, and changes of the stored state |
//! | [`store`] | the interface of a database |
//!
//! # Invariants
//! Each kind has one worker on a node. The keys of a kind are divided into shards, and a worker *claims* a shard
//! in the store before it runs its actors. A claim or a commit gives the shard a new *stamp*, and the store
//! refuses a commit that expects another one.
//!
//! - The store keeps a former holder from committing. Ownership only says which node should claim a shard, so no
//!   guarantee rests on a lease or a clock.
//! - An answer or an error leaves only after the store has confirmed the stamp under which its turn ran.
//! - A shard is in at most one claim, commit or read of mail at a time. A worker sends a commit again until its
//!   outcome is known.
//! - A worker has at most one read of states and receipts in progress. That read may overlap commits, and accepts
//!   their old and new stamps.
//! - A turn gets an already decoded state only if its kind declares `SHARES_STATE`. That value is the one that the
//!   turn's stored text decodes to. A write never gets a value that a handler has had.
//! - Umbel's stores read a key's events from one snapshot, together with the head and the floor of its shard.
//! - The engine decides by no text of an error. A fact about mail has a field in [`store::Mail`] or in its `meta`.

mod actors;
mod buffered;
mod catch_up;
mod check;
mod client;
mod dead;
mod durable;
mod durables;
mod engine;
mod events;
mod feeds;
mod health;
mod hints;
mod home;
mod host;
mod hot;
mod ids;
mod inbox;
mod inspection;
mod isolation;
mod json;
mod kinds;
mod limits;
mod options;
mod pauses;
mod probe;
mod publication;
mod recent;
mod releases;
mod request;
mod rows;
mod runner;
mod shared;
#[cfg(feature = "sql")]
pub mod sql;
mod stage;
pub mod store;
mod survey;
mod tells;
mod test_turn;
mod uses;
mod variants;
mod when;
mod worker;

pub use serde_json;
pub use umbel_actors::methods::DurableError;

pub use self::actors::Actors;
pub use self::check::Checked;
pub use self::dead::DeadLetter;
#[doc(hidden)]
pub use self::durable::answer::answer_by;
pub use self::durable::answer::{Answerer, Json, answer};
pub use self::durable::letter::Letter;
#[doc(hidden)]
pub use self::durable::methods::{DurableDispatch, EventType};
pub use self::durable::methods::{DurableInterface, DurableMethods, Implements};
#[doc(hidden)]
pub use self::durable::reference::events_by;
pub use self::durable::turn::Turn;
pub use self::durable::{Durable, Failure};
pub use self::durables::Durables;
pub use self::events::{Cursor, Event, EventsError, Page};
pub use self::home::{Home, StartError};
pub use self::inspection::{Inspection, StoredMessage};
pub use self::limits::{
    KEY_BYTES_MAX, REQUEST_DEADLINE, TURN_BYTES_MAX, TURN_ITEMS_MAX, VALUE_BYTES_MAX,
};
pub use self::options::{Failover, Options};
pub use self::pauses::Keys;
#[doc(no_inline)]
pub use self::store::{MemoryStore, Store, StoreError, Which};
pub use self::test_turn::TestTurn;
pub use self::when::When;

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::events::{oldest_events, seen_events};
    pub use crate::hints::{Hint, HintTopics, NewEvents, Received};
    pub use crate::home::{Cluster, Holder};
    pub use crate::inbox::{Inbox, Tenure};
    pub use crate::json::encode_message;
    pub use crate::kinds::OwnedKind;
    pub use crate::limits::reason;
    pub use crate::probe::{
        Cause, DatabaseProbe, FeedProbe, Origin, Probe, ReaderProbe, Safeguard, Step, observed,
    };
    pub use crate::publication::Publication;
    pub use crate::request::{Caller, Outcome, Request, Scope};
    pub use crate::store::queues::{Queued, start_of};
}
