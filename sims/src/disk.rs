//! A machine's disk, which loses and tears data, fills up and fails on demand.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::Rng;
use umbel_actors::storage::StoragePath;

mod content;
mod names;
mod storage;
mod syncs;

pub(crate) use self::syncs::{Syncs, TimedSyncs};
use content::Content;
use names::{Inode, Names};
pub use storage::SimStorage;

/// Default capacity of a disk in bytes: 1 GiB. [`Disk::full_at`] changes it.
pub const DISK_BYTES: u64 = 1 << 30;

/// The disk of a machine. It survives the machine's crashes. Clones are the same disk.
///
/// Each incarnation of the machine writes through its own [`SimStorage`] into a page cache. A sync moves the
/// content of a file, or the names of a directory, to the disk. [`power_loss`](Self::power_loss) keeps a random
/// part of the rest. [`process_kill`](Self::process_kill) loses nothing. After either one, earlier storages
/// are dead: their operations never complete, as on a machine without power. Drop the runtime or the tasks
/// that used them.
///
/// Everything follows from the operations and from the random number generators that are passed in.
///
/// ```
/// use rand::SeedableRng;
/// use umbel::actors::storage::{OpenMode, Storage, StoragePath};
/// use umbel_sims::Disk;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let disk = Disk::new();
/// let path: StoragePath = "log".parse()?;
/// let file = disk.storage().open(&path, OpenMode::New).await?;
/// file.append(b"durable".to_vec()).await?;
/// file.sync().await?;
/// disk.storage().sync_directory(&StoragePath::root()).await?;
/// file.append(b", perhaps".to_vec()).await?;
///
/// disk.power_loss(&mut rand::rngs::StdRng::seed_from_u64(7));
/// let file = disk.storage().open(&path, OpenMode::Existing).await?;
/// assert!(file.read(0, 100).await?.starts_with(b"durable"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Disk(Arc<Mutex<State>>);

struct State {
    /// The current incarnation of the machine. Storages of earlier ones are dead.
    life: u64,
    power_losses: u64,
    /// The last incarnation that has taken the identity of the lock.
    identified: Option<u64>,
    names: Names,
    contents: BTreeMap<Inode, Content>,
    /// The number of open handles of each file. A file without a name exists as long as it has any.
    handles: BTreeMap<Inode, usize>,
    faults: Faults,
}

/// The faults from now on.
struct Faults {
    capacity_bytes: u64,
    reads: u32,
    writes: u32,
    syncs: u32,
    failed_sync: FailedSync,
    delay: Duration,
}

impl Default for Faults {
    fn default() -> Self {
        Self {
            capacity_bytes: DISK_BYTES,
            reads: 0,
            writes: 0,
            syncs: 0,
            failed_sync: FailedSync::Dropped,
            delay: Duration::ZERO,
        }
    }
}

/// The content of the page cache after a failed sync. The disk has none of it in either case. The
/// cache counts as clean, so a later sync writes nothing. Operating systems do both: see *Can
/// Applications Recover from fsync Failures?* (Rebello and others, USENIX ATC 2020).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailedSync {
    /// Data that could not be written is no longer readable.
    Dropped,
    /// The data is readable until the power is lost.
    Readable,
}

/// The effect of a power loss on data that was not synced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Number of writes and truncations that had reached the disk.
    pub kept: usize,
    /// Number of writes and truncations that had not. If a file had become longer, zeros may take
    /// their place.
    pub lost: usize,
    /// Number of writes of which only some sectors had reached the disk.
    pub torn: usize,
    /// Number of created, replaced or removed names whose change had reached the disk.
    pub names_kept: usize,
    /// Number of names whose change was undone.
    pub names_lost: usize,
}

impl Disk {
    /// Creates an empty disk of [`DISK_BYTES`] without faults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the disk's storage for this incarnation of the machine: until the next
    /// [`power_loss`](Self::power_loss) or [`process_kill`](Self::process_kill).
    #[must_use]
    pub fn storage(&self) -> SimStorage {
        SimStorage::new(self.clone(), self.0.lock().life)
    }

    /// Ends the machine as a power cut does. Each write since the last sync of its file is kept,
    /// lost or torn at random, independently of the others. Changes of names are kept or undone at
    /// random as well, but no change survives an earlier one that it builds upon, because file
    /// systems order those.
    pub fn power_loss(&self, chance: &mut impl Rng) -> Losses {
        let mut state = self.0.lock();
        let mut losses = Losses::default();
        state.names.power_loss(chance, &mut losses);
        // In the order of their numbers, whatever their current names are.
        for content in state.contents.values_mut() {
            content.power_loss(chance, &mut losses);
        }
        state.power_losses += 1;
        state.next_life();
        losses
    }

    /// Ends only the process. Its writes stay in the page cache, and are no more durable than
    /// before.
    pub fn process_kill(&self) {
        self.0.lock().next_life();
    }

    /// Removes all files and ends the process. The faults of the disk stay.
    pub(crate) fn erase(&self) {
        let mut state = self.0.lock();
        state.names = Names::new();
        state.next_life();
    }

    /// Limits the capacity of the disk: the total length of all files, in bytes. A write that
    /// exceeds it stores what fits, and returns
    /// [`Full`](umbel_actors::storage::StorageError::Full).
    pub fn full_at(&self, bytes: u64) {
        self.0.lock().faults.capacity_bytes = bytes;
    }

    /// Makes the next `times` reads of files fail. Reads of names succeed.
    pub fn fail_reads(&self, times: u32) {
        self.0.lock().faults.reads = times;
    }

    /// Makes the next `times` writes and truncations fail. The first half of a failed write is
    /// stored.
    pub fn fail_writes(&self, times: u32) {
        self.0.lock().faults.writes = times;
    }

    /// Makes the next `times` syncs fail. The changes of a directory stay, and wait for its next
    /// sync.
    pub fn fail_syncs(&self, times: u32, left: FailedSync) {
        let mut state = self.0.lock();
        state.faults.syncs = times;
        state.faults.failed_sync = left;
    }

    /// Delays each operation from now on, on tokio's clock, before it takes effect.
    pub fn slow(&self, delay: Duration) {
        self.0.lock().faults.delay = delay;
    }

    /// Ends the effects of [`full_at`](Self::full_at), [`slow`](Self::slow) and the other faults.
    pub fn heal(&self) {
        self.0.lock().faults = Faults::default();
    }

    /// Flips the bits of `mask` in one byte of a file, on the disk and in the cache, as a decaying
    /// medium does. Returns whether the disk has such a byte.
    pub fn decay(&self, path: &StoragePath, offset_bytes: u64, mask: u8) -> bool {
        let mut state = self.0.lock();
        let Ok(inode) = state.names.find(path) else { return false };
        let content = state.contents.get_mut(&inode);
        content.is_some_and(|content| content.decay(offset_bytes, mask))
    }

    /// Returns the number of bytes in use: the total length of all files, as
    /// [`full_at`](Self::full_at) counts it.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.0.lock().used_bytes()
    }
}

impl State {
    fn next_life(&mut self) {
        self.life += 1;
        self.handles.clear();
        self.forget_unnamed();
    }

    /// Frees files that have neither a name nor a handle.
    fn forget_unnamed(&mut self) {
        let Self { names, contents, handles, .. } = self;
        contents.retain(|inode, _| handles.contains_key(inode) || names.has(*inode));
    }

    fn used_bytes(&self) -> u64 {
        self.contents.values().map(Content::length).sum()
    }
}

impl Default for State {
    fn default() -> Self {
        Self {
            life: 0,
            power_losses: 0,
            identified: None,
            names: Names::new(),
            contents: BTreeMap::new(),
            handles: BTreeMap::new(),
            faults: Faults::default(),
        }
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.0.lock();
        f.debug_struct("Disk")
            .field("life", &state.life)
            .field("used_bytes", &state.used_bytes())
            .finish_non_exhaustive()
    }
}
