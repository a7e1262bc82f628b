//! The simulation's access to the inside of an ownership.

use std::fmt;

use crate::grants::{Command, Grants};

use crate::log::quorum::Progress;

/// A test's observer of one node. With the feature `mutants` it can also plant bugs, which the
/// invariants must then catch.
pub trait Probe: fmt::Debug + Send + Sync + 'static {
    /// Receives the node's copy of the table after a command. `None` stands for an unreadable one.
    fn applied(&self, table: &Grants, command: Option<Command>);

    /// Receives the state of the node's voter: at its start, at its election, and after commands.
    fn voter(&self, progress: Progress);

    /// Changes the commands that the leader is about to propose.
    fn planned(&self, table: &Grants, commands: &mut Vec<Command>);

    /// Returns whether the node works without a safeguard.
    fn omits(&self, safeguard: Safeguard) -> bool;
}

/// A step of the protocol that a [`Probe`] can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// A move waits for the last messages of all nodes.
    Markers,
    /// All holders of a name pass the same fence.
    Fence,
    /// A node that is cut from the leader seeks a relay.
    Relay,
    /// A leader hands over the lead before it leaves.
    Succession,
    /// A voter that leaves gives up its seat if the others need that.
    Resignation,
    /// A node with an empty disk listens for a group before it forms one.
    Listening,
    /// The queue of a busy entity moves with it.
    QueueMoves,
    /// The next holder waits for an entity that is in the middle of a turn.
    BusyWaits,
    /// A worker goes on while the queue of one of its entities is full.
    OwnQueues,
    /// A frozen node goes on only after a confirmation.
    ConfirmedThaw,
    /// Only the lock of its storage proves the end of a process, and a later incarnation does not.
    Lock,
    /// The work that an entity has started outside its turns ends before its shard moves, or checks the loan.
    LoanCheck,
    /// A node follows only a leader whose write it has read in its own shared log.
    OwnLog,
    /// Only nodes that have followed a shared log count against a leader that still writes it.
    OnlyMembers,
    /// A node reports to the leader that its store fails.
    StoreReports,
    /// A node reports its missing links to the leader.
    LinkReports,
}
