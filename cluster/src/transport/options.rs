//! The options of one dial.

use super::Sensor;

/// The options of [`Transport::dial_with`](super::Transport::dial_with).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DialOptions {
    /// Maximum size of the connection's IP packets, in both directions. With `None`, the system
    /// chooses the size.
    ///
    /// Some paths drop large packets without notice, for example a tunnel with a wrong MTU. A
    /// connection with small packets still works there.
    pub packet_bytes_max: Option<u16>,
    pub(crate) sensor: Sensor,
}
