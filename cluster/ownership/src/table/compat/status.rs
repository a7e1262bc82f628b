//! The packets by which nodes without a format number announce their status.

use serde::{Deserialize, Serialize};
use umbel_protocol::NodeName;

use crate::table::packet::{LeaderEpoch, Packet, Status};

/// The release of a node, as the packet of its status shows it. A node drops the packets of later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// Commit 9655c8e.
    #[default]
    V1,
    /// Commit 0ac809c, which adds relays and loans.
    V2,
    /// Adds lookups, trials, and the layouts of states that move by order. Later releases differ by [`Status::format_max`].
    V3,
}

/// The fields of a [`Status`] that every release has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusV1 {
    disk: Option<u64>,
    has_log: bool,
    group: Option<u64>,
    index: u64,
    leads: Option<LeaderEpoch>,
    voters: Vec<NodeName>,
    is_leaving: bool,
}

/// The fields of a [`Status`] that [`Version::V2`] has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusV2 {
    first: StatusV1,
    is_resigning: bool,
    is_caught_up: bool,
    floor: u64,
    recovery: Option<LeaderEpoch>,
    voters_on_disk: (u64, Vec<NodeName>),
    away_seconds: Vec<(NodeName, u64)>,
    lending: Vec<u64>,
}

impl Version {
    pub(crate) const NEWEST_FIRST: [Self; 3] = [Self::V3, Self::V2, Self::V1];

    /// Returns the packet that announces a status in this version.
    pub(crate) fn announcement(self, status: Status) -> Packet {
        match self {
            Self::V1 => Packet::StatusV1(status.into()),
            Self::V2 => Packet::StatusV2(status.into()),
            Self::V3 => Packet::Status(status),
        }
    }
}

impl From<Status> for StatusV1 {
    fn from(status: Status) -> Self {
        let Status { disk, has_log, group, index, leads, voters, is_leaving, .. } = status;
        Self { disk, has_log, group, index, leads, voters, is_leaving }
    }
}

impl From<StatusV1> for Status {
    fn from(status: StatusV1) -> Self {
        let StatusV1 { disk, has_log, group, index, leads, voters, is_leaving } = status;
        let rest = Self { format_max: 1, ..Self::default() };
        Self { disk, has_log, group, index, leads, voters, is_leaving, ..rest }
    }
}

impl From<Status> for StatusV2 {
    fn from(status: Status) -> Self {
        Self {
            first: status.clone().into(),
            is_resigning: status.is_resigning,
            is_caught_up: status.is_caught_up,
            floor: status.floor,
            recovery: status.recovery,
            voters_on_disk: status.voters_on_disk,
            away_seconds: status.away_seconds,
            lending: status.lending,
        }
    }
}

impl From<StatusV2> for Status {
    fn from(status: StatusV2) -> Self {
        Self {
            is_resigning: status.is_resigning,
            is_caught_up: status.is_caught_up,
            floor: status.floor,
            recovery: status.recovery,
            voters_on_disk: status.voters_on_disk,
            away_seconds: status.away_seconds,
            lending: status.lending,
            ..status.first.into()
        }
    }
}
