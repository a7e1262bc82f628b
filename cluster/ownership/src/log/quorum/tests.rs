//! openraft's own tests of a storage.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::StorageError;
use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;
use umbel_actors::storage::DirStorage;

use super::Table;
use super::group::Group;
use super::kept::Owner;
use super::log::Log;
use super::machine::Machine;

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

fn owner(node: &str) -> Owner {
    let kind = "umbel quorum".to_owned();
    Owner { kind, cluster: "test".to_owned(), node: node.to_owned(), voter: 7 }
}

/// Opens each storage in a directory of its own.
#[derive(Default)]
struct Stores(AtomicU64);

impl StoreBuilder<Group, Log, Machine<Commands>, TempDir> for Stores {
    async fn build(&self) -> Result<(TempDir, Log, Machine<Commands>), StorageError<u64>> {
        let directory = TempDir::new().expect("a directory");
        let storage = Arc::new(DirStorage::open(directory.path()).await.expect("it is free"));
        let node = self.0.fetch_add(1, Ordering::Relaxed).to_string();
        let path = "log".parse().expect("a path");
        let log = Log::open(storage, path, owner(&node)).await.expect("a new log");
        let machine = Machine::open(Commands::default(), log.clone()).expect("an empty table");
        Ok((directory, log, machine))
    }
}

#[test]
fn the_storage_passes_the_suite_of_openraft() {
    Suite::test_all(Stores::default()).expect("every test passes");
}
