//! The limits of a sandbox's network and disk traffic.

mod bucket;

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

pub(crate) use self::bucket::{Bucket, Pace};
use crate::sandboxes::SandboxError;
use crate::sandboxes::error::require;

/// The limits of a sandbox's traffic, each from 0.1 to 1,000,000 MB/s. The default has none.
///
/// A megabyte has 1,000,000 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(
    default,
    deny_unknown_fields,
    expecting = "an object with network_mb_per_s or disk_mb_per_s"
)]
#[non_exhaustive]
pub struct Bandwidth {
    /// The limit of all connections out of the sandbox and into it, for both directions together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network_mb_per_s: Option<f64>,
    /// The limit of writes, and of reads that miss the cache. Needs root and a cgroup.
    ///
    /// The sandbox's files are then on a disk instead of in memory. A hibernation keeps only them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_mb_per_s: Option<f64>,
}

impl Bandwidth {
    /// Sets the limit of the network.
    #[must_use]
    pub fn network_mb_per_s(self, limit: f64) -> Self {
        Self { network_mb_per_s: Some(limit), ..self }
    }

    /// Sets the limit of the disk.
    #[must_use]
    pub fn disk_mb_per_s(self, limit: f64) -> Self {
        Self { disk_mb_per_s: Some(limit), ..self }
    }

    /// Returns whether these limits are at least as strict as the other ones.
    #[must_use]
    pub fn is_within(self, other: Self) -> bool {
        self.min(other) == self
    }

    pub(crate) fn min(self, other: Self) -> Self {
        let lower = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(f64::min);
        Self {
            network_mb_per_s: lower(self.network_mb_per_s, other.network_mb_per_s),
            disk_mb_per_s: lower(self.disk_mb_per_s, other.disk_mb_per_s),
        }
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn has_disk(self) -> bool {
        self.disk_mb_per_s.is_some()
    }

    pub(crate) fn disk_bytes_per_s(self) -> Option<NonZeroU64> {
        NonZeroU64::new((self.disk_mb_per_s? * 1e6) as u64)
    }

    pub(crate) fn check(self) -> Result<(), SandboxError> {
        for (name, limit) in [("network", self.network_mb_per_s), ("disk", self.disk_mb_per_s)] {
            require(
                limit.is_none_or(|limit| (0.1..=1e6).contains(&limit)),
                format_args!(
                    "bandwidth.{name}_mb_per_s must be from 0.1 to 1000000; for no limit, leave it out"
                ),
            )?;
        }
        Ok(())
    }
}
