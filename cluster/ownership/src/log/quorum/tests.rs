//! The storage of a voter, and the parts of a snapshot.

use std::sync::Arc;

use openraft::storage::RaftLogStorage;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader, StorageError};
use parking_lot::RwLock;
use tempfile::TempDir;
use umbel_actors::storage::{DirStorage, Journal, JournalOptions};

use super::format::{Applied, Ballot, Bytes, Unreadable, decode};
use super::group::{Group, LogId, StoredMembership, Vote};
use super::kept::{Base, Owner, Record, VERSION};
use super::log::Log;
use super::machine::{Machine, State};
use super::snapshot::{Assembly, Part};
use super::{StartError, Table};

/// A table that keeps all commands.
#[derive(Default)]
struct Commands(Vec<u8>);

impl Table for Commands {
    fn apply(&mut self, _: u64, command: &[u8]) -> Vec<u8> {
        self.0.extend_from_slice(command);
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.0 = snapshot.to_vec();
        Ok(())
    }
}

/// A directory with the file of a voter.
struct Folder {
    storage: Arc<DirStorage>,
    directory: TempDir,
}

impl Folder {
    async fn empty() -> Self {
        let directory = TempDir::new().unwrap();
        Self { storage: Arc::new(DirStorage::open(directory.path()).await.unwrap()), directory }
    }

    /// Returns a folder whose file has every kind of record.
    async fn of_version_3() -> Self {
        let folder = Self::empty().await;
        let file = include_bytes!("version-3.journal");
        std::fs::write(folder.directory.path().join("log"), file).unwrap();
        folder
    }

    /// Returns a folder with the same records, whose owner has another version.
    async fn of_version(version: u8) -> Self {
        let mut records = Self::of_version_3().await.journal().await.1;
        records[0][0] = version;
        let folder = Self::empty().await;
        folder.journal().await.0.append_and_sync(&records).await.unwrap();
        folder
    }

    async fn journal(&self) -> (Journal, Vec<Vec<u8>>) {
        let (path, mut records) = ("log".parse().unwrap(), Vec::new());
        let keep = |record: &[u8]| records.push(record.to_vec());
        let journal = Journal::open(&*self.storage, &path, JournalOptions::default(), keep).await;
        (journal.unwrap(), records)
    }

    async fn open(&self, node: &str) -> Result<Log, StartError> {
        let (kind, cluster) = ("umbel quorum".to_owned(), "test".to_owned());
        let owner = Owner { kind, cluster, node: node.to_owned(), voter: 99 };
        Log::open(self.storage.clone(), "log".parse().unwrap(), owner).await
    }
}

/// Opens each storage in a directory of its own.
struct Stores;

impl StoreBuilder<Group, Log, Machine, Folder> for Stores {
    async fn build(&self) -> Result<(Folder, Log, Machine), StorageError<Group>> {
        let folder = Folder::empty().await;
        let log = folder.open("a").await.expect("a new log");
        let state = State::open(Commands::default(), None).expect("an empty table");
        let machine = Machine::new(Arc::new(RwLock::new(state)), log.clone());
        Ok((folder, log, machine))
    }
}

#[tokio::test(start_paused = true)]
async fn the_storage_passes_the_suite_of_openraft() {
    Box::pin(Suite::test_all(Stores)).await.expect("every test passes");
}

/// Checks that a log has the content of the file `version-3.journal`.
async fn assert_whole(mut log: Log) {
    assert_eq!(log.voter(), 7);
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(2, 7)));
    let ends = log.get_log_state().await.unwrap();
    assert_eq!(ends.last_purged_log_id, Some(LogId::new_term_index(1, 2)));
    assert_eq!(ends.last_log_id, Some(LogId::new_term_index(2, 5)));
    let mut state = State::open(Commands::default(), log.base().as_deref()).unwrap();
    for entry in log.try_get_log_entries(3..6).await.unwrap() {
        state.apply(entry);
    }
    assert_eq!((state.commands, state.table.0), (2, b"xy".to_vec()));
    let voters = state.members.get_joint_config().iter().map(|it| it.iter().copied().collect());
    assert_eq!(voters.collect::<Vec<Vec<u64>>>(), [vec![7], vec![7, 8]]);
}

#[tokio::test]
async fn a_file_of_version_3_opens_whole_and_unchanged() {
    let folder = Folder::of_version_3().await;
    let records = folder.journal().await.1;
    assert_whole(folder.open("a").await.unwrap()).await;
    assert_eq!(folder.journal().await.1, records);
    for record in records {
        assert_eq!(Record::decode(&record).unwrap().encode(), record);
    }
}

#[tokio::test]
async fn a_file_of_version_1_opens_whole_and_gets_one_record_that_earlier_releases_refuse() {
    let folder = Folder::of_version(1).await;
    let before = folder.journal().await.1;
    assert!(matches!(folder.open("b").await, Err(StartError::Foreign { .. })));
    assert_eq!(folder.journal().await.1, before);
    for _ in 0..2 {
        assert_whole(folder.open("a").await.unwrap()).await;
        let mut records = folder.journal().await.1;
        // The releases 0.1 read each record by this function.
        let added = decode::<Record>(&records.pop().unwrap());
        assert!(matches!(added, Err(Unreadable::Version(Some(VERSION)))), "{added:?}");
        assert_eq!(records, before);
    }
}

#[tokio::test]
async fn a_file_of_a_later_version_is_refused_and_unchanged() {
    let folder = Folder::of_version(VERSION + 1).await;
    let before = folder.journal().await.1;
    assert!(matches!(folder.open("a").await, Err(StartError::Unreadable { number: 1, .. })));
    assert_eq!(folder.journal().await.1, before);
}

#[test]
fn a_snapshot_is_assembled_once_from_repeated_and_early_parts_of_one_leader() {
    let applied = Applied::new(Some(LogId::new_term_index(1, 9)), &StoredMembership::default());
    let base = Base { applied, table: Bytes((0..40_000_u32).map(|it| (it % 251) as u8).collect()) };
    let assembly = Assembly::default();
    let add = |term: u64, offset: usize| {
        let leader = Ballot::from(Vote::new_committed(term, 7));
        assembly.add(Part::of(leader, &base, offset)).map(|whole| *whole == base)
    };
    assert_eq!(add(1, 40_000), Err(0), "an empty part only asks");
    assert_eq!(add(1, 0), Err(16_384));
    assert_eq!(add(1, 0), Err(16_384));
    assert_eq!(add(1, 32_768), Err(16_384));
    assert_eq!(add(2, 16_384), Err(0), "another leader begins anew");
    assert_eq!(add(2, 0), Err(16_384));
    assert_eq!(add(2, 16_384), Err(32_768));
    assert_eq!(add(2, 32_768), Ok(true));
    assert_eq!(add(2, 40_000), Ok(true), "the answer to the last part may be lost");
}
