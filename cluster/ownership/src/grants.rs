//! The decisions of ownership in an Umbel cluster as pure state machines. The other modules carry
//! them out, and programs use [`Ownership`](crate::Ownership).
//!
//! | machine | runs on | decides |
//! |---|---|---|
//! | [`Grants`] | every node | which node holds which name or shard, under which epoch |
//! | [`Tenure`] | every node | until when this node may act |
//! | [`Leases`] | the leader | which renewals are confirmed, and which sessions expire |
//! | [`Plan`] | the leader | which node should hold which name or shard |
//! | `Electorate` | the leader | which nodes should vote |
//!
//! # Why two nodes never act under one name
//! A node acts until 0.95 leases after it *sent* its newest confirmed renewal. A leader expires the
//! session one lease after it last *received* a renewal, or after the start of its leader epoch. It confirms
//! a renewal only after a majority has shown that no later leader epoch had begun when the renewal arrived.
//! So every leader counts from a later moment than the node, and for longer. The margin covers clocks
//! whose rates differ by up to 5 %. The path of a renewal does not matter: a relay can only delay it.
//! Nor does a gap between two leases of one session, in which the node keeps its actors frozen.
//!
//! Times are durations since any fixed moment of the caller's monotonic clock.
//!
//! # Invariants
//! - Stored logs are replayed, so the effect of a command never changes. A new command or field of the table needs a
//!   new format, as `docs/internals/table-formats.md` describes.
//! - A table runs only in the newest format. Only `crate::migrate` knows an earlier one.
//! - Only the leader decides that a node which cannot serve gives way, and one node always stays. `fitness` has
//!   that decision.

mod bytes;
mod command;
mod electorate;
mod facts;
mod fitness;
mod leases;
mod offer;
mod plan;
mod revocation;
mod row;
mod session;
mod signature;
mod table;
mod tenure;
mod terms;
#[cfg(test)]
pub(crate) mod tests;

pub use command::{Changed, Command, Refusal};
pub(crate) use electorate::{Electorate, Poll, Step, Voters};
pub(crate) use facts::Facts;
pub use facts::{Setting, Settings};
pub(crate) use fitness::{Condition, Defect, Fitness, Verdicts};
pub use leases::{Leases, Verdict};
pub(crate) use offer::OfferChange;
pub(crate) use plan::set_verdicts;
pub use plan::{GATHERING, Plan};
pub use row::{Ending, Grant, Key, Kind, Move, Name, Policy, Purpose, Restart, Row, SessionId};
pub(crate) use row::{RESERVED_PAUSE, is_reserved};
pub use session::{Enrolment, Session};
pub use signature::{SHAPE_BYTES_MAX, SHAPE_CUT, Signature};
pub use table::{
    ARGUMENT_BYTES_MAX, FORMAT_MAX, Grants, KINDS_MAX, RESTARTS_MAX, ROWS_MAX, SESSIONS_MAX,
    SHARDS_MAX,
};
pub use tenure::{Renewal, Tenure};
pub(crate) use terms::Offer;
