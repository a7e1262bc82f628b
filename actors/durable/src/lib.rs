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
//! | `sql`, with the feature of that name | the store on SQLite and PostgreSQL |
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

// The map. Each module imports only those above it.
//
// options   the options of a kind
// data      rows, their JSON, and their bounds
// requests  a request, its ids, and the inbox of a kind
// store     the interface of a database, the store in memory, and the probes of a simulation
// engine    the decisions of a holder: which turn starts, what is read, what is committed
// feeds     the readers of one actor's events
// node      the state, the health and the home that all kinds on a node share
// client    the caller's end of a request
// durable   the trait of an actor, and its turn
// actors    the handle to a kind: calls, events, dead letters, pauses and inspection
// runtime   the tasks that start kinds, drive the engine and run turns
// sql       the store on SQLite and PostgreSQL; its `migrate` has the readers of old rows

mod actors;
mod client;
mod data;
mod durable;
mod engine;
mod feeds;
mod node;
mod options;
mod requests;
mod runtime;
#[cfg(feature = "sql")]
pub mod sql;
pub mod store;

pub use serde_json;
pub use umbel_actors::methods::DurableError;

pub use self::actors::Actors;
pub use self::actors::check::Checked;
pub use self::actors::dead::DeadLetter;
pub use self::actors::events::{Cursor, Event, EventsError, Page};
pub use self::actors::inspection::{Inspection, StoredMessage};
pub use self::actors::pauses::Keys;
pub use self::data::limits::{
    KEY_BYTES_MAX, REQUEST_DEADLINE, TURN_BYTES_MAX, TURN_ITEMS_MAX, VALUE_BYTES_MAX,
};
pub use self::data::when::When;
#[doc(hidden)]
pub use self::durable::answer::answer_by;
pub use self::durable::answer::{Answerer, Json, answer};
pub use self::durable::letter::Letter;
#[doc(hidden)]
pub use self::durable::methods::{DurableDispatch, EventType};
pub use self::durable::methods::{DurableInterface, DurableMethods, Implements};
#[doc(hidden)]
pub use self::durable::reference::events_by;
pub use self::durable::test_turn::TestTurn;
pub use self::durable::turn::Turn;
pub use self::durable::{Durable, Failure};
pub use self::node::home::{Home, StartError};
pub use self::options::{Failover, Options};
pub use self::runtime::durables::Durables;
#[doc(no_inline)]
pub use self::store::{MemoryStore, Store, StoreError, Which};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::data::json::encode_message;
    pub use crate::engine::publication::Publication;
    pub use crate::feeds::hints::{Hint, HintTopics, NewEvents, Received};
    pub use crate::node::home::{Cluster, Holder};
    pub use crate::requests::inbox::{Inbox, Tenure};
    pub use crate::requests::request::{Caller, Outcome, Request, Scope};
    pub use crate::runtime::kinds::OwnedKind;
    #[cfg(feature = "sql")]
    pub use crate::sql::{
        projection::follower::{Apply, Follower},
        projection::goal::{Goal, Standing},
        projection::place::EventPlace,
        projection::skip::Skip,
        publications::Publications,
        retirement::{RetireError, Retirement},
        subscription::Subscription,
    };
    pub use crate::store::probe::{
        Cause, DatabaseProbe, FeedProbe, Origin, Probe, ReaderProbe, Safeguard, Step, observed,
    };
}
