//! The replicated table, as openraft's state machine.

use std::io::Cursor;
use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, BasicNode, Entry, EntryPayload, LogId, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError, StorageIOError, StoredMembership,
};
use parking_lot::RwLock;

use super::Table;
use super::error::StartError;
use super::format::{Applied, Bytes, decode, encode_as, version_of};
use super::group::Group;
use super::kept::Base;
use super::log::Log;

/// The table of a voter, and what was applied to it.
pub(super) struct State<T> {
    pub(super) table: T,
    /// The number of commands that were applied.
    pub(super) commands: u64,
    pub(super) last: Option<LogId<u64>>,
    pub(super) members: StoredMembership<u64, BasicNode>,
}

impl<T: Table> State<T> {
    /// Creates the state from an empty table and a snapshot.
    pub(super) fn open(table: T, base: Option<&Base>) -> Result<Self, StartError> {
        let mut state =
            Self { table, commands: 0, last: None, members: StoredMembership::default() };
        if let Some(base) = base {
            state.restore(base).map_err(StartError::Table)?;
        }
        Ok(state)
    }

    pub(super) fn apply(&mut self, entry: Entry<Group>) -> Vec<(u64, Vec<u8>)> {
        self.last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Membership(members) => {
                self.members = StoredMembership::new(Some(entry.log_id), members);
                Vec::new()
            }
            EntryPayload::Normal(batch) => {
                batch.commands.iter().map(|command| self.execute(command)).collect()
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

/// The state machine of a voter.
pub(super) struct Machine<T> {
    state: Arc<RwLock<State<T>>>,
    log: Log,
}

impl<T: Table> Machine<T> {
    /// Creates a state machine from an empty table and the newest snapshot in the log.
    pub(super) fn open(table: T, log: Log) -> Result<Self, StartError> {
        let state = State::open(table, log.base().as_deref())?;
        Ok(Self { state: Arc::new(RwLock::new(state)), log })
    }

    pub(super) fn state(&self) -> &Arc<RwLock<State<T>>> {
        &self.state
    }
}

type Stored<T> = Result<T, StorageError<u64>>;

impl<T: Table> RaftStateMachine<Group> for Machine<T> {
    type SnapshotBuilder = Builder;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        let state = self.state.read();
        Ok((state.last, state.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<Vec<(u64, Vec<u8>)>>>
    where
        I: IntoIterator<Item = Entry<Group>> + Send,
        I::IntoIter: Send,
    {
        let mut state = self.state.write();
        Ok(entries.into_iter().map(|entry| state.apply(entry)).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { base: Arc::new(self.state.read().snapshot()), log: self.log.clone() }
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        table: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        let applied = Applied::new(meta.last_log_id, &meta.last_membership);
        let base = Arc::new(Base { applied, table: Bytes(table.into_inner()) });
        let restored = self.state.write().restore(&base);
        restored.map_err(|why| StorageIOError::read_snapshot(None, AnyError::error(why)))?;
        Ok(self.log.rebase(&base).await?)
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Group>>> {
        Ok(self.log.base().map(|base| snapshot(&base)))
    }
}

/// A snapshot that is not yet durable.
pub(super) struct Builder {
    base: Arc<Base>,
    log: Log,
}

impl RaftSnapshotBuilder<Group> for Builder {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Group>> {
        self.log.rebase(&self.base).await?;
        Ok(snapshot(&self.base))
    }
}

fn snapshot(base: &Base) -> Snapshot<Group> {
    let last_log_id = base.applied.last.map(LogId::from);
    // Equal on all voters, as the state is.
    let snapshot_id = last_log_id.map_or_else(|| "empty".to_owned(), |last| last.to_string());
    let meta = SnapshotMeta { last_log_id, last_membership: base.applied.members(), snapshot_id };
    Snapshot { meta, snapshot: Box::new(Cursor::new(base.table.0.clone())) }
}
