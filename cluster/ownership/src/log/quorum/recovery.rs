//! The recovery of a group from the file of one voter.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use openraft::EntryPayload;
use umbel_actors::storage::{OpenMode, Storage, StorageError, StoragePath};

use super::error::{RecoveryError, StartError};
use super::file::{self, Opened, Replacement};
use super::format::Position;
use super::group::{Entry, Membership, Vote};
use super::kept::{KIND, Owner, Record};
use super::machine::State;
use super::{Table, Voter, nodes, voters_of};

/// The file of a stopped voter, which becomes a group of that voter alone.
///
/// The table contains every entry of the file, also those that no majority had confirmed. It lacks the
/// commands that only other voters had. Those voters must never start again with their files.
pub struct Recovery<T> {
    storage: Arc<dyn Storage>,
    path: StoragePath,
    owner: Owner,
    /// The place after the last entry, in a term that this voter has not seen.
    end: Position,
    state: State<T>,
}

impl<T: Table> Recovery<T> {
    /// Reads a voter's file into `table`, which must be empty. No record changes until
    /// [`finish`](Self::finish).
    ///
    /// # Errors
    /// Returns a [`RecoveryError`].
    pub async fn open(
        storage: Arc<dyn Storage>,
        path: StoragePath,
        table: T,
    ) -> Result<Self, RecoveryError> {
        match storage.open(&path, OpenMode::Existing).await {
            Ok(_) => {}
            Err(StorageError::NotFound { .. }) => return Err(RecoveryError::NoGroup),
            Err(why) => return Err(StartError::from(why).into()),
        }
        let Opened { owner, kept, .. } = file::open(&*storage, &path).await?;
        let owner = owner.filter(|it| it.kind == KIND).ok_or(RecoveryError::NoGroup)?;
        let mut state = State::open(table, kept.base.as_deref())?;
        for entry in kept.entries.into_values() {
            state.apply(entry);
        }
        let last = Position::from(state.last.ok_or(RecoveryError::NoGroup)?);
        let term = kept.vote.map_or(0, |vote| Vote::from(vote).leader_id.term).max(last.term);
        let end = Position { term: term + 1, index: last.index + 1 };
        Ok(Self { storage, path, owner, end, state })
    }

    /// Returns the name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.owner.cluster
    }

    /// Returns the name of the node that the file belongs to.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.owner.node
    }

    /// Returns the voters of the old group.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<Voter> {
        voters_of(self.state.members.membership())
    }

    /// Returns the table.
    #[must_use]
    pub fn table(&self) -> &T {
        &self.state.table
    }

    /// Returns the index of the last command.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.state.commands
    }

    /// Makes the index of the next command greater than `floor`.
    pub fn raise_index(&mut self, floor: u64) {
        self.state.commands = self.state.commands.max(floor);
    }

    /// Executes a command on the table, and returns its answer.
    pub fn execute(&mut self, command: &[u8]) -> Vec<u8> {
        self.state.execute(command).1
    }

    /// Replaces the file by that of a group with one voter. Its id must be new and random, so that it
    /// ignores the packets of the old group.
    ///
    /// # Errors
    /// Returns [`RecoveryError::Write`].
    pub async fn finish(self, voter: u64) -> Result<(), RecoveryError> {
        let Self { storage, path, owner, end, mut state } = self;
        let alone = nodes([Voter { id: voter, node: owner.node.clone() }]);
        let payload = EntryPayload::Membership(Membership::from(alone));
        state.apply(Entry { log_id: end.into(), payload });
        let (owner, base) = (Owner { voter, ..owner }, Arc::new(state.snapshot()));
        let vote = Record::Vote(Vote::new(end.term, voter).into());
        let replaced = async {
            Replacement::begin(&*storage, &path, owner, base).await?.finish(&[vote]).await
        };
        replaced.await.map(drop).map_err(|why| RecoveryError::Write(why.to_string()))
    }
}

impl<T> fmt::Debug for Recovery<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recovery").field("owner", &self.owner).finish_non_exhaustive()
    }
}
