//! The facts that a node reads about the network below a link.

use std::time::Duration;

/// The network below a link.
#[derive(Debug, Default)]
pub(crate) struct PathReading {
    /// The counters of the control lane's connection.
    pub(crate) control: Option<TcpReading>,
    /// The counters of the data lane's connection.
    pub(crate) data: Option<TcpReading>,
    /// Number of dials in a row on which a lane opened only with small packets.
    pub(crate) fallbacks: u32,
    /// The address from which the peer dialled, if it did.
    pub(crate) origin: Option<String>,
}

/// The kernel's counters of a TCP connection. They count segments.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TcpReading {
    /// Number of sent segments with data, including those that were sent again.
    pub(crate) sent: u32,
    /// Number of segments that were sent again, without those that the peer received twice.
    pub(crate) resent: u32,
    /// Number of received segments, including duplicates and plain acknowledgements.
    pub(crate) received: u32,
    /// Number of timeouts in a row of the oldest segment that is not acknowledged.
    pub(crate) timeouts: u8,
    /// The time since the last acknowledgement.
    pub(crate) unacknowledged_for: Duration,
}
