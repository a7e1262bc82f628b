//! The replicated table, as openraft's state machine.

use std::io;
use std::sync::Arc;

use futures_util::stream::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, SnapshotMeta};
use parking_lot::RwLock;

use super::Table;
use super::error::StartError;
use super::format::{Applied, Bytes, decode, encode_as, version_of};
use super::group::{Entry, Group, LogId, StoredMembership};
use super::kept::Base;
use super::log::Log;

/// A snapshot, as openraft passes it on.
pub(super) type Snapshot = SnapshotOf<Group, Arc<Base>>;

/// The table of a voter, and what was applied to it.
pub(super) struct State<T: ?Sized> {
    /// The number of commands that were applied.
    pub(super) commands: u64,
    pub(super) last: Option<LogId>,
    pub(super) members: StoredMembership,
    pub(super) table: T,
}

impl<T: Table> State<T> {
    /// Creates the state from an empty table and a snapshot.
    pub(super) fn open(table: T, base: Option<&Base>) -> Result<Self, StartError> {
        let mut state =
            Self { commands: 0, last: None, members: StoredMembership::default(), table };
        if let Some(base) = base {
            state.restore(base).map_err(StartError::Table)?;
        }
        Ok(state)
    }
}

impl<T: Table + ?Sized> State<T> {
    pub(super) fn apply(&mut self, entry: Entry) -> Vec<(u64, Vec<u8>)> {
        self.last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Membership(members) => {
                self.members = StoredMembership::new(Some(entry.log_id), members);
                Vec::new()
            }
            EntryPayload::Normal(batch) => {
                batch.0.iter().map(|command| self.execute(command)).collect()
            }
        }
    }

    /// Executes a command. Returns its index and its answer.
    pub(super) fn execute(&mut self, command: &[u8]) -> (u64, Vec<u8>) {
        self.commands += 1;
        (self.commands, self.table.apply(self.commands, command))
    }

    pub(super) fn snapshot(&self) -> Base {
        let applied = Applied::new(self.last, &self.members);
        let table = self.table.snapshot();
        let table = encode_as(version_of([&table]), &(self.commands, Bytes(table)));
        Base { applied, table: Bytes(table) }
    }

    fn restore(&mut self, base: &Base) -> Result<(), String> {
        let (commands, Bytes(table)) = decode(&base.table.0).map_err(|why| why.to_string())?;
        self.table.restore(&table)?;
        self.commands = commands;
        self.last = base.applied.last.map(Into::into);
        self.members = base.applied.members();
        Ok(())
    }
}

/// The state machine of a voter. It hides the type of the table, so that openraft has one type for all of them.
pub(super) struct Machine {
    state: Arc<RwLock<State<dyn Table>>>,
    log: Log,
}

impl Machine {
    /// Creates a state machine. `state` must be that of the newest snapshot in the log.
    pub(super) fn new<T: Table>(state: Arc<RwLock<State<T>>>, log: Log) -> Self {
        Self { state, log }
    }
}

impl RaftStateMachine<Group> for Machine {
    type SnapshotData = Arc<Base>;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.state.read();
        Ok((state.last, state.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Group>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let answers = self.state.write().apply(entry);
            if let Some(responder) = responder {
                responder.send(answers);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { base: Arc::new(self.state.read().snapshot()), log: self.log.clone() }
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<Group>,
        base: Arc<Base>,
    ) -> io::Result<()> {
        let restored = self.state.write().restore(&base);
        restored.map_err(io::Error::other)?;
        Ok(self.log.rebase(&base).await?)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.log.base().map(snapshot))
    }
}

/// A snapshot that is not yet durable.
pub(super) struct Builder {
    base: Arc<Base>,
    log: Log,
}

impl RaftSnapshotBuilder<Group> for Builder {
    type SnapshotData = Arc<Base>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.log.rebase(&self.base).await?;
        Ok(snapshot(self.base.clone()))
    }
}

pub(super) fn snapshot(base: Arc<Base>) -> Snapshot {
    let last_log_id = base.applied.last.map(LogId::from);
    let meta = SnapshotMeta { last_log_id, last_membership: base.applied.members() };
    openraft::Snapshot { meta, snapshot: base }
}
