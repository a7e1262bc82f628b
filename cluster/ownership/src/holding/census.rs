//! The numbers that a runner of entities reports.

/// The numbers of one type of entities on one node. Workers renew them once a second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Census {
    /// Number of entities in memory.
    pub(crate) entities: u64,
    /// Number of entities that are in the middle of a turn.
    pub(crate) busy: u64,
    /// Number of messages in the queues of all entities.
    pub(crate) queued: u64,
    /// Number of entities whose senders wait, because their queue is full.
    pub(crate) full: u64,
    /// The keys with the longest queues, and then with the most messages. At most ten.
    pub(crate) hottest: Vec<HotKey>,
    /// The id of each worker's actor, and the number of messages in the queues of its entities.
    pub(crate) workers: Vec<(u64, u64)>,
    pub(crate) totals: Totals,
}

/// An entity with a long queue or with many messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HotKey {
    /// The key as JSON, shortened.
    pub(crate) key: String,
    /// Number of messages in its queue.
    pub(crate) queued: u64,
    /// True if its senders wait.
    pub(crate) is_full: bool,
    /// Its messages in the last second, estimated from samples.
    pub(crate) per_second: u64,
}

/// Counts since the type was declared on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Messages that have arrived.
    pub(crate) messages: u64,
    pub(crate) started: u64,
    /// Entities that have ended by an error or a panic, also in their start.
    pub(crate) failed: u64,
    /// Hooks `stopped` that have failed in a move or a leave.
    pub(crate) failed_partings: u64,
    /// Turns that have failed while a move or a leave waited for them.
    pub(crate) failed_last_turns: u64,
    pub(crate) passivated: u64,
    /// Entities that were dropped because of `entities_max`.
    pub(crate) evicted: u64,
    /// Entities that have ended with a lease, except for remembered ones.
    pub(crate) dropped: u64,
    /// Messages that have become dead letters.
    pub(crate) refused: u64,
    /// Entities that the next holder has received.
    pub(crate) moved: u64,
    /// Dead letters that a planned move has caused.
    pub(crate) lost_messages: u64,
    /// Entities whose state or turn a planned move has lost.
    pub(crate) lost: u64,
}
