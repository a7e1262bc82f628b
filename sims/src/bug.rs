//! The bugs that Umbel's own trials plant in a world, to see their invariants catch them.

use umbel_durable::__private::Safeguard;

/// A deliberate bug of the network, the machines, the store or durable actors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The network delivers some bytes twice.
    Repeats,
    /// The network delivers some bytes before earlier ones.
    Overtakes,
    /// The network never repairs one direction between two machines.
    NeverMends,
    /// A killed process keeps running in the background.
    Undead,
    /// All processes on a machine see the wall clock of the first one's start.
    StoppedClock,
    /// A node repeats old membership news about a member that has ended.
    OldNews,
    /// Nodes do not learn what their peers have sent on each lane, so they miss a dead one.
    NoProbes,
    /// A publisher waits for a node that has no room until their link closes.
    EndlessPublish,
    /// The verdicts of a node that was cut off outweigh those of the majority.
    LoudMinority,
    /// A node that is cut from the leading voter gets no help from the other voters.
    NoRelay,
    /// Heartbeats and leases share the application's runtime.
    NoControlThread,
    /// The store does not compare the stamps of a commit.
    NoStamp,
    /// A read after a claim misses the last commit of the former holder.
    ReadsBeforeClaim,
    /// The store deletes mail only after the commit of its turn.
    TakesLater,
    /// The store accepts a commit whose mail it no longer has.
    IgnoresGoneMail,
    /// The store returns mail in the order of its random ids.
    SortsById,
    /// The store writes a receipt only after the commit of its turn.
    ReceiptLater,
    /// The store uses one position for the events of all shards.
    OneCursor,
    /// The store leaves an event out of a key's history.
    SkipsEvent,
    /// The store returns an event that differs from the committed one.
    DirtyEvent,
    /// The store does not report that events have expired.
    HidesExpiry,
    /// Durable actors leave out a safeguard.
    Omits(Safeguard),
}
