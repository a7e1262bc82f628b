//! The options of one dial.

use tokio::task::futures::TaskLocalFuture;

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

tokio::task_local! {
    /// The options of a dial through a wrapper that implements only `dial`, which has no room for them.
    static INHERITED: DialOptions;
}

impl DialOptions {
    /// Lets the dials in `dial` and in its future inherit these options.
    pub(super) fn apply_to<F: Future>(self, dial: impl FnOnce() -> F) -> TaskLocalFuture<Self, F> {
        INHERITED.scope(self.clone(), INHERITED.sync_scope(self, dial))
    }

    /// Returns the options of the surrounding dial, or the defaults.
    pub(super) fn inherited() -> Self {
        INHERITED.try_with(Self::clone).unwrap_or_default()
    }
}
