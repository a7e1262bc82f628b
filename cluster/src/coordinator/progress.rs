//! Decides whether a lane other than the control lane has stalled.

use crate::protocol::PeersConfig;

use crate::transport::Totals;

/// The progress of one lane, as one of its ends sees it.
///
/// The peer answers each ping with the number of bytes that it has sent on the lane. A ping is
/// *missed* if these bytes are outstanding at the next ping, and none has arrived in between. The
/// lanes always read, also without credit, so only the network can cause that.
///
/// A ping is not missed if the peer did not answer it: then the whole link is quiet. Neither is it
/// missed if the lane's task did not run at either end, as happens to the bulk thread under load.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The totals at this node's last ping.
    at_ping: Totals,
    /// The attempts to read, at this node's last answer to a ping.
    reads_at_answer: u64,
    /// The bytes that the peer has sent, if it has reported them since this node's last ping.
    sent_by_peer: Option<u64>,
    missed: u32,
}

impl Progress {
    /// Returns the number of missed pings at which a lane has stalled. Together with the ping that
    /// found its last bytes, they take at most `silence_max`.
    pub(super) fn missed_max(config: &PeersConfig) -> u32 {
        let pings = config.silence_max.as_nanos() / config.ping_interval.as_nanos().max(1);
        u32::try_from(pings).unwrap_or(u32::MAX).saturating_sub(1).max(2)
    }

    /// Records that this node answers a ping. Returns whether the answer may report this lane,
    /// because its task has run since the previous answer.
    pub(super) fn answer(&mut self, totals: Totals) -> bool {
        std::mem::replace(&mut self.reads_at_answer, totals.reads) != totals.reads
    }

    /// Records the bytes that the peer has reported in its answer to a ping.
    pub(super) fn reported(&mut self, sent_bytes: u64) {
        self.sent_by_peer = Some(sent_bytes);
    }

    /// Records that this node sends a ping. Returns whether bytes have arrived since the last one.
    pub(super) fn ping(&mut self, totals: Totals) -> bool {
        let before = std::mem::replace(&mut self.at_ping, totals);
        let is_outstanding = self.sent_by_peer.take().is_some_and(|sent| sent > totals.read_bytes);
        let has_arrived = totals.read_bytes != before.read_bytes;
        if has_arrived {
            self.missed = 0;
        } else if is_outstanding && totals.reads != before.reads {
            self.missed = self.missed.saturating_add(1);
        }
        has_arrived
    }

    /// Returns the number of pings that were missed since the last bytes arrived.
    pub(super) fn missed(&self) -> u32 {
        self.missed
    }
}

#[cfg(test)]
mod tests;
