//! Limits and timeouts of a node.

use std::time::Duration;

use crate::protocol::{PeersConfig, PeersConfigError, ReplicaLimits};

use crate::builder::StartError;
use crate::lane::{FRAME_BYTES_MAX, LaneBounds};
use crate::topics::TOPICS_DEFAULT;

/// Limits and timeouts of a node. The defaults suit a local network.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Membership and failure detection: heartbeats, the maximum silence of a peer (default 5 s),
    /// reconnect back-off, and how long departed members are remembered.
    pub peers: PeersConfig,
    /// Maximum size of a frame on a data lane, in bytes. Default 1 MiB; at least 4 KiB and at most
    /// 64 MiB. Use the same value on all nodes of a cluster: a node closes the link to a peer that
    /// sends a larger frame.
    pub frame_bytes_max: usize,
    /// Messages, answers and publications larger than this are sent in chunks over the link's bulk
    /// lane, so that they do not delay smaller ones. Default 128 KiB, which a 10 Gbit/s network
    /// transfers in 0.1 ms. A message that does not fit into a frame always takes the bulk lane.
    pub bulk_bytes_min: usize,
    /// Maximum size of a message, answer or publication, in bytes. Sending a larger one fails and
    /// returns the message. Default 64 MiB; at least 4 KiB and at most 1 GiB.
    ///
    /// For each peer, a node holds at most 16 MiB of received large messages, or one message of
    /// this size, until their actors have handled them. The same limit applies to large answers. A
    /// message takes twice its size while it is being decoded. If two nodes have different limits,
    /// the smaller one applies between them.
    pub message_bytes_max: usize,
    /// Maximum duration of a handshake, including TLS. Default 5 s; not zero.
    pub handshake_deadline: Duration,
    /// Maximum number of incoming handshakes at the same time. One more aborts the oldest. Default
    /// 64; not zero.
    pub handshakes_max: usize,
    /// Maximum age of a connection. Default 24 h; from one second to a year.
    ///
    /// The node replaces each connection before that age. Both ends then present their certificates
    /// again, and no message is lost or delayed. If the replacement fails, the link is closed at
    /// this age. A replacement that is still running then gets twice the handshake deadline to
    /// complete. A busy peer that has not finished the previous one gets up to 30 seconds more.
    pub link_age_max: Duration,
    /// Enables busy polling where it is faster: instead of sleeping until the kernel wakes it, a
    /// task that waits for a connection polls it in a loop. Default: true.
    ///
    /// A connection is polled while that clearly shortens its waits, or while messages follow each
    /// other within 50 µs. An ask then takes a third to half of the time. Each end uses one core for
    /// that, and at times a second one. Otherwise the node only tries polling now and then.
    ///
    /// No wait polls for longer than 200 µs. After a transfer of 16 KiB or more at once, a
    /// connection is not polled for half a second. A handler that blocks its thread also blocks the
    /// connection that is polled on that thread.
    ///
    /// This setting applies to the node's default TCP transport. Configure any other transport
    /// directly, for example with [`TcpTransport::busy_poll`](crate::TcpTransport::busy_poll).
    pub busy_poll: bool,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            peers: PeersConfig::default(),
            frame_bytes_max: FRAME_BYTES_MAX,
            bulk_bytes_min: 128 << 10,
            message_bytes_max: 64 << 20,
            handshake_deadline: Duration::from_secs(5),
            handshakes_max: 64,
            link_age_max: Duration::from_secs(24 * 60 * 60),
            busy_poll: true,
        }
    }
}

impl NodeConfig {
    /// Minimum of [`NodeConfig::frame_bytes_max`].
    pub const FRAME_BYTES_LEAST: usize = 4 << 10;
    /// Maximum of [`NodeConfig::frame_bytes_max`].
    pub const FRAME_BYTES_MOST: usize = 64 << 20;
    /// Minimum of [`NodeConfig::message_bytes_max`].
    pub const MESSAGE_BYTES_LEAST: usize = 4 << 10;
    /// Maximum of [`NodeConfig::message_bytes_max`].
    pub const MESSAGE_BYTES_MOST: usize = 1 << 30;
    /// Minimum of [`NodeConfig::link_age_max`].
    pub const LINK_AGE_LEAST: Duration = Duration::from_secs(1);
    /// Maximum of [`NodeConfig::link_age_max`].
    pub const LINK_AGE_MOST: Duration = Duration::from_secs(366 * 24 * 60 * 60);

    pub(crate) fn lane_bounds(&self) -> LaneBounds {
        LaneBounds {
            frame_bytes_max: self.frame_bytes_max,
            bulk_bytes_min: self.bulk_bytes_min,
            message_bytes_max: self.message_bytes_max,
            backlog_bytes_max: LaneBounds::BACKLOG_BYTES_MAX,
        }
    }

    /// Checks that each value is within its limits.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        self.peers.check()?;
        let zero = [
            ("handshake_deadline", self.handshake_deadline.is_zero()),
            ("handshakes_max", self.handshakes_max == 0),
        ];
        if let Some((field, _)) = zero.into_iter().find(|(_, zero)| *zero) {
            return Err(PeersConfigError::Zero(field).into());
        }
        let (frame, message) = (self.frame_bytes_max, self.message_bytes_max);
        if !(Self::FRAME_BYTES_LEAST..=Self::FRAME_BYTES_MOST).contains(&frame) {
            return Err(StartError::FrameBytes(frame));
        }
        if !(Self::MESSAGE_BYTES_LEAST..=Self::MESSAGE_BYTES_MOST).contains(&message) {
            return Err(StartError::MessageBytes(message));
        }
        let age = self.link_age_max;
        if !(Self::LINK_AGE_LEAST..=Self::LINK_AGE_MOST).contains(&age) {
            return Err(StartError::LinkAge(age));
        }
        Ok(())
    }
}

/// The maximum numbers of a node's registrations and subscribed topics.
pub(crate) struct Capacities {
    pub(crate) entries: usize,
    pub(crate) topics: usize,
}

impl Default for Capacities {
    fn default() -> Self {
        Self { entries: ReplicaLimits::default().entries_max, topics: TOPICS_DEFAULT }
    }
}
