//! The lines that a trial of moves and its nodes exchange.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::recipients::{Action, Note, Status};
use crate::event::{Failure, Host, Time};

/// The answer of an account.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The time at which the account's state began. It differs after a loss.
    pub(super) opened: Time,
    /// The number of messages that this state has handled, with this one.
    pub(super) count: u64,
    /// The process that has handled the message.
    pub(super) process: u32,
}

/// A node's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct View {
    pub(super) leader: Option<String>,
    pub(super) voters: Vec<String>,
    /// The number of shards that each node holds.
    pub(super) shards: BTreeMap<String, u16>,
}

impl View {
    /// Returns the number of shards that a node holds.
    pub(super) fn share(&self, host: Host) -> u16 {
        self.shards.get(&host.to_string()).copied().unwrap_or(0)
    }
}

/// A report of a node. Its line also has the time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Event {
    /// The node listens at this address.
    Listens(String),
    /// The view has changed. The first one shows that the node has a lease, and is under load.
    Sees(View),
    /// A timer of the node was this late, and none was later before.
    Lag(Duration),
    /// An ask has returned.
    Asked {
        /// The account, or `None` for the singleton.
        key: Option<u32>,
        /// True if the account has accepted a tell of the same sender just before.
        follows_tell: bool,
        took: Duration,
        outcome: Result<Receipt, Failure>,
    },
    /// A tell was refused.
    Refused(String),
    /// The singleton handles a message in this epoch.
    Serves(u64),
    /// A durable actor has answered with the number of its calls.
    Counted { key: u32, count: u64 },
    /// A durable actor that keeps the lease has run a turn to its end.
    Printed { key: u32, during: Range<Time> },
    /// The node has carried out [`Order::Act`], and has inspected these recipients.
    Acted(Result<BTreeMap<String, Status>, String>),
    /// The purges of [`Order::Purge`] have begun or ended, and this many have overlapped with a move.
    Purged(Result<usize, String>),
    /// All callers have their answers.
    Rests,
    /// The node has asked every account.
    Audited,
    /// The report of the node's leave has these losses.
    LeftWith(String),
}

/// An order to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Lets the callers finish, and starts no further requests.
    Rest,
    /// Asks every account once, so that no loss stays unnoticed.
    Audit,
    /// Overloads the runtime for this time, before the next order.
    Compute(Duration),
    /// Carries out an action for each of these recipients.
    Act(Vec<(String, Action)>),
    /// Sends this mail and purges its recipients, again and again. The next order must be `EndPurges`.
    Purge(Vec<(String, Vec<Note>)>),
    EndPurges,
    Leave,
}
