//! The names and addresses of the development nodes that share a folder.
//!
//! Each node locks two files in its own subfolder: `lock` for its name, and `address` to show that it runs. The
//! operating system releases both at a kill. With one file, a reader's test of the lock could cost a starting node its name.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use umbel_cluster::protocol::Endpoint;
use umbel_cluster::{NodeName, SeedSource};

use crate::error::AppError;
use crate::settings::Settings;

const NODES_MAX: usize = 64;

const ADDRESS_BYTES_MAX: u64 = 512;

/// The right to a name and its folder.
pub(super) struct Slot {
    pub(super) name: NodeName,
    folder: PathBuf,
    locks: Vec<File>,
}

/// The other running nodes of the folder.
#[derive(Clone, Debug)]
pub(crate) struct Neighbours {
    folder: PathBuf,
    own: NodeName,
}

impl Slot {
    /// Takes the configured name, or the first numbered one that no running node has.
    pub(super) fn take(settings: &Settings) -> Result<Self, AppError> {
        let last = if settings.cluster.node.is_some() { 1 } else { NODES_MAX };
        for number in 1..=last {
            let name = name(settings, number)?;
            let folder = settings.folder_of(name.as_str());
            let lock = fs::create_dir_all(&folder)
                .and_then(|()| {
                    File::options()
                        .write(true)
                        .create(true)
                        .truncate(false)
                        .open(folder.join("lock"))
                })
                .map_err(|why| unusable(&folder, &why))?;
            match lock.try_lock() {
                Ok(()) => return Ok(Self { name, folder, locks: vec![lock] }),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(why)) => return Err(unusable(&folder, &why)),
            }
        }
        let name = settings.node_name(last);
        Err(AppError::Start(format!(
            "node {name} is already running: stop it, or set another `cluster.node`"
        )))
    }

    /// Shows the node's address to its neighbours, until the slot is dropped.
    pub(super) fn announce(&mut self, address: &str) -> Result<(), AppError> {
        let write = || {
            let mut file = File::create(self.folder.join("address"))?;
            file.write_all(address.as_bytes())?;
            file.lock_shared().map(|()| file)
        };
        let file = write().map_err(|why| unusable(&self.folder, &why))?;
        self.locks.push(file);
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        // A child process that is just starting has copies of the handles, so closing them is not enough.
        for lock in self.locks.iter().rev() {
            let _ = lock.unlock();
        }
    }
}

impl Neighbours {
    pub(super) fn of(own: &NodeName, settings: &Settings) -> Self {
        Self { folder: settings.folder(), own: own.clone() }
    }

    /// Returns whether no other node runs. Of two nodes that ask after their announcements, at least one finds the other.
    pub(super) fn are_absent(&self) -> bool {
        self.read().is_ok_and(|seeds| seeds.is_empty())
    }

    fn read(&self) -> io::Result<Vec<Endpoint>> {
        let others =
            fs::read_dir(&self.folder)?.flatten().filter(|it| it.file_name() != self.own.as_str());
        let mut seeds: Vec<_> = others.filter_map(|it| address_in(&it.path())).collect();
        seeds.sort_unstable();
        Ok(seeds)
    }
}

impl SeedSource for Neighbours {
    async fn seeds(&self) -> io::Result<Vec<Endpoint>> {
        let neighbours = self.clone();
        tokio::task::spawn_blocking(move || neighbours.read()).await?
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

pub(super) fn name(settings: &Settings, number: usize) -> Result<NodeName, AppError> {
    settings
        .node_name(number)
        .parse()
        .map_err(|why| AppError::Start(format!("`cluster.node`: {why}")))
}

/// Returns the address of the node that runs in this folder.
fn address_in(folder: &Path) -> Option<Endpoint> {
    let file = File::open(folder.join("address")).ok()?;
    if file.try_lock().is_ok() {
        let _ = file.unlock();
        return None;
    }
    Endpoint::new(io::read_to_string(file.take(ADDRESS_BYTES_MAX)).ok()?).ok()
}

fn unusable(folder: &Path, why: &io::Error) -> AppError {
    AppError::Start(format!(
        "cannot use the folder {}: {why}; set another `app.folder`",
        folder.display()
    ))
}
