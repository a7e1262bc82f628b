//! The recovery of a quorum from the disk of one voter.

use std::error::Error;
use std::sync::Arc;

use thiserror::Error;
use umbel_actors::System;
use umbel_actors::storage::Storage;
use umbel_derive::DebugAsDisplay;

use crate::grants::{Command, Grants, Kind, Purpose, Setting};
use crate::log::quorum::{Recovery, RecoveryError};
use crate::log::voter_file;
use crate::table::encoding::encode_command;
use crate::table::replicated::Replicated;

/// Number of commands that the disk is assumed to lack at most, if the wall clock is wrong.
const MARGIN: u64 = 1 << 32;

/// The highest floor that a caller can ask for. Epochs then still fit a signed number of 64 bits.
const FLOOR_MAX: u64 = 1 << 62;

/// The disk of a stopped voter, from which a quorum can begin again after its majority is lost for good.
///
/// **Stop all other voters first.** The recovered quorum lacks the changes that only they had.
///
/// ```no_run
/// use std::sync::Arc;
///
/// use umbel::actors::storage::DirStorage;
/// use umbel::{System, ownership::Survivor};
///
/// # async fn run(system: &System) -> Result<(), Box<dyn std::error::Error>> {
/// let survivor = Survivor::open(Arc::new(DirStorage::open("/var/lib/shop").await?)).await?;
/// println!("{} becomes the only voter, with {} spawned actors", survivor.node(), survivor.spawned());
/// survivor.recover(system).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a survivor changes nothing until `recover`"]
pub struct Survivor {
    recovery: Recovery<Replicated>,
    epochs_above: u64,
}

/// The reason why a quorum was not recovered.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The storage has never had the table of a quorum. It was not changed.
    #[error("this directory has no table of a quorum: choose that of a node that has voted")]
    NoTable,
    /// The floor of the epochs is out of range. The storage was not changed.
    #[error("the floor of the epochs must be at most {FLOOR_MAX}")]
    Floor,
    /// The file could not be read or replaced. It is either the old or the recovered one.
    #[error("cannot use the disk of this voter: {0}")]
    Storage(#[source] Box<dyn Error + Send + Sync>),
}

impl Survivor {
    /// Reads the storage that a voter had, and changes none of its records.
    ///
    /// # Errors
    /// Returns [`RecoverError::NoTable`] or [`RecoverError::Storage`].
    pub async fn open(storage: Arc<dyn Storage>) -> Result<Self, RecoverError> {
        let recovery = Recovery::open(storage, voter_file(), Replicated::default()).await;
        let survivor = Self { recovery: recovery.map_err(RecoverError::of)?, epochs_above: 0 };
        survivor.table().group().map(|_| survivor).ok_or(RecoverError::NoTable)
    }

    /// Returns the name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        self.recovery.cluster()
    }

    /// Returns the name of the node that the disk belongs to.
    #[must_use]
    pub fn node(&self) -> &str {
        self.recovery.node()
    }

    /// Returns the names of the last voters that the disk knows.
    #[must_use]
    pub fn voters(&self) -> Vec<String> {
        let mut voters: Vec<_> = self.recovery.voters().into_iter().map(|it| it.node).collect();
        voters.sort();
        voters
    }

    /// Returns a bound of the epochs that the disk knows. Of several disks, the one with the highest
    /// bound is usually the newest.
    #[must_use]
    pub fn last_epoch(&self) -> u64 {
        self.recovery.index()
    }

    /// Returns the number of spawned actors, which start again after the recovery.
    #[must_use]
    pub fn spawned(&self) -> usize {
        let rows = self.table().rows().iter();
        let kept = rows.filter(|(key, row)| !key.is_reserved() && row.outlives_its_node());
        kept.filter(|(_, row)| matches!(row.purpose, Purpose::Placed { kind: Kind::Actor(_), .. }))
            .count()
    }

    /// Makes all later epochs greater than `epoch`. This is needed only if the wall clock is behind
    /// the time of an earlier recovery.
    pub fn epochs_above(self, epoch: u64) -> Self {
        Self { epochs_above: epoch, ..self }
    }

    /// Makes this disk the only voter of the quorum. Returns a floor, which all later epochs exceed.
    ///
    /// The floor is at least the time in microseconds since 1970, on the clock of `system`. So it also
    /// exceeds the epochs that this disk has missed.
    ///
    /// # Errors
    /// Returns a [`RecoverError`].
    pub async fn recover(mut self, system: &System) -> Result<u64, RecoverError> {
        let floor = floor_above(self.last_epoch(), system).max(self.epochs_above);
        if floor > FLOOR_MAX {
            return Err(RecoverError::Floor);
        }
        self.recovery.raise_index(floor);
        // By the floor, the other old disks learn that they are outdated. The table takes it only after a raise.
        for command in [Command::Raise, Command::Set(Setting::Floor(floor))] {
            self.recovery.execute(&encode_command(&command));
        }
        // The old sessions stay, so their names are free only after their leases.
        self.recovery.finish(system.random()).await.map_err(RecoverError::of)?;
        Ok(floor)
    }

    fn table(&self) -> &Grants {
        &self.recovery.table().grants
    }
}

/// Returns an index above `known`, and above all that a lost part of the table can have had.
pub(crate) fn floor_above(known: u64, system: &System) -> u64 {
    let now = u64::try_from(system.clock().now().as_micros()).unwrap_or(u64::MAX);
    known.saturating_add(MARGIN).max(now)
}

impl RecoverError {
    fn of(why: RecoveryError) -> Self {
        match why {
            RecoveryError::NoGroup => Self::NoTable,
            why => Self::Storage(Box::new(why)),
        }
    }
}
