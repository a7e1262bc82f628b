//! The types that openraft is used with.

use std::fmt;
use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::runtime::SystemRuntime;

openraft::declare_raft_types!(
    /// The group of voters.
    pub(super) Group:
        D = Batch,
        R = Vec<(u64, Vec<u8>)>,
        NodeId = u64,
        Node = openraft::BasicNode,
        Entry = openraft::Entry<Group>,
        SnapshotData = Cursor<Vec<u8>>,
        Responder = openraft::impls::OneshotResponder<Group>,
        AsyncRuntime = SystemRuntime,
);

/// The commands of one entry of the log. A voter syncs its disk once for each entry, so commands
/// that arrive together share one.
#[derive(Clone, Default)]
pub(super) struct Batch {
    pub(super) commands: Vec<Vec<u8>>,
    /// Set when the voter that proposed the entry begins to write it. Until then, an error proves
    /// that the commands will never be executed.
    pub(super) is_written: Arc<AtomicBool>,
}

impl Batch {
    pub(super) fn new(commands: Vec<Vec<u8>>) -> Self {
        Self { commands, is_written: Arc::default() }
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.commands.len())
    }
}
