//! The configuration of [`Peers`](crate::protocol::Peers).

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Timing and limits of [`Peers`](crate::protocol::Peers). The defaults are suitable for a local network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersConfig {
    /// Interval between two pings on a link. Default: 1 s. Every node pings every other node, so
    /// use a longer interval in large clusters, together with a longer `silence_max`.
    pub ping_interval: Duration,
    /// Maximum time without any data from a peer, after which it is down. Default: 5 s. It must be
    /// longer than `ping_interval`; choose it long enough that one late ping has no effect.
    ///
    /// A peer becomes suspect after two fifths of this time. Its link is closed after the whole
    /// time, and the peer is down unless another member still receives data from it. A peer whose
    /// link breaks has two fifths of this time to link again.
    pub silence_max: Duration,
    /// Maximum delay before the first retry of a failed dial. It doubles with each failure.
    /// Default: 100 ms.
    ///
    /// The actual delay is random, between zero and this maximum ("full jitter": M. Brooker,
    /// *Exponential Backoff and Jitter*, AWS 2015).
    pub backoff_min: Duration,
    /// Upper limit of the doubled delay. Default: 5 s, so that the return of a node is detected
    /// about as fast as its failure.
    pub backoff_max: Duration,
    /// Timeout of a handshake, both for dials and for accepted links. Default: 10 s. The caller's
    /// own timeouts should be shorter. This one only handles the case that the caller never reports
    /// a result.
    pub handshake_max: Duration,
    /// Interval at which this node requests the full member list from a random member, in addition
    /// to the changes that are sent immediately. Default: 10 s. This restores lost information,
    /// such as peers that were forgotten after `forget_after`.
    pub gossip_interval: Duration,
    /// Time after which a member that is down is forgotten. The same applies to an unreachable peer
    /// that is neither a member nor a seed, and to its incarnation. Default: 1 h, so that the
    /// cluster recovers automatically from a network partition of up to an hour.
    pub forget_after: Duration,
    /// Maximum number of known peers, linked or not. Default: 1024. At the limit, peers reported by
    /// other nodes are ignored. A peer that proves its name with a certificate replaces one that is
    /// not linked.
    pub peers_max: usize,
    /// Maximum number of seeds. Default: 64.
    pub seeds_max: usize,
    /// Maximum number of concurrent dials. Default: 32. It also limits how many connections a
    /// malicious peer can make this node open to other hosts.
    pub dials_max: usize,
}

impl Default for PeersConfig {
    fn default() -> Self {
        Self {
            ping_interval: Duration::from_secs(1),
            silence_max: Duration::from_secs(5),
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(5),
            handshake_max: Duration::from_secs(10),
            gossip_interval: Duration::from_secs(10),
            forget_after: Duration::from_secs(3600),
            peers_max: 1024,
            seeds_max: 64,
            dials_max: 32,
        }
    }
}

impl PeersConfig {
    /// Returns the time without data after which a peer is suspect. It is longer than the interval
    /// between two pings.
    #[must_use]
    pub fn quiet_after(&self) -> Duration {
        (self.silence_max * 2 / 5).max(self.ping_interval * 3 / 2).min(self.silence_max)
    }

    /// Returns the time that a suspect has to show that it is alive, unless its link has broken. It
    /// is the rest of `silence_max`, so that members without a link judge no sooner than others.
    pub(crate) fn quiet_max(&self) -> Duration {
        self.silence_max.saturating_sub(self.quiet_after()).max(self.suspicion_max())
    }

    /// Returns the time that a peer has to link again after its link has broken.
    pub(crate) fn suspicion_max(&self) -> Duration {
        self.silence_max * 2 / 5
    }

    /// Checks that the values are valid together.
    ///
    /// # Errors
    /// [`PeersConfigError`] for the first invalid value.
    pub fn check(&self) -> Result<(), PeersConfigError> {
        let zero = [
            ("ping_interval", self.ping_interval.is_zero()),
            ("backoff_min", self.backoff_min.is_zero()),
            ("handshake_max", self.handshake_max.is_zero()),
            ("gossip_interval", self.gossip_interval.is_zero()),
            ("forget_after", self.forget_after.is_zero()),
            ("peers_max", self.peers_max == 0),
            ("dials_max", self.dials_max == 0),
        ];
        if let Some((field, _)) = zero.into_iter().find(|(_, zero)| *zero) {
            return Err(PeersConfigError::Zero(field));
        }
        if self.silence_max <= self.ping_interval {
            return Err(PeersConfigError::SilenceTooShort {
                silence_max: self.silence_max,
                ping_interval: self.ping_interval,
            });
        }
        if self.backoff_max < self.backoff_min {
            return Err(PeersConfigError::BackoffBounds {
                backoff_min: self.backoff_min,
                backoff_max: self.backoff_max,
            });
        }
        Ok(())
    }
}

/// The error for an invalid [`PeersConfig`].
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum PeersConfigError {
    /// A value that must be above zero is zero.
    #[error("`{0}` is zero: set it to a value above zero, or omit it to use its default")]
    Zero(&'static str),
    /// Every peer would be declared down between two pings.
    #[error(
        "`silence_max` ({silence_max:?}) must be longer than `ping_interval` ({ping_interval:?})"
    )]
    SilenceTooShort {
        /// The configured `silence_max`.
        silence_max: Duration,
        /// The configured `ping_interval`.
        ping_interval: Duration,
    },
    /// `backoff_max` is less than `backoff_min`.
    #[error(
        "`backoff_max` ({backoff_max:?}) must not be less than `backoff_min` ({backoff_min:?})"
    )]
    BackoffBounds {
        /// The configured `backoff_min`.
        backoff_min: Duration,
        /// The configured `backoff_max`.
        backoff_max: Duration,
    },
}
