//! The frames that wait for other lanes: reports about the end of actors, and messages behind signals.

use umbel_actors::codec;

use super::DataLane;
use crate::lane::frame;
use crate::protocol::Ended;

impl DataLane {
    /// Handles the peer's answer to a ping, for which messages may be waiting.
    pub(crate) fn ponged(&self, token: u64) {
        if self.signals.ponged(token) {
            self.bulk.wake();
        }
    }

    /// Sets the first signal that is still withheld. Messages before it no longer wait for such signals.
    pub(crate) fn withhold_from(&self, signal: Option<u64>) {
        self.signals.withhold_from(signal);
        self.bulk.wake();
    }

    /// Reports the end of an actor, behind all messages and answers that this node has queued for
    /// the peer.
    ///
    /// The report needs no credit, so a full mailbox does not delay it. The caller must drop the
    /// future when the link closes.
    pub(crate) async fn report_end(&self, token: u64, why: &Ended) {
        if !self.bulk.flush().await {
            // Large messages may be lost. The link closes, and the watch ends with `NodeDown`.
            return;
        }
        self.held.flush().await;
        self.held_by_bulk.flush().await;
        self.outbox.wait_for_short_queue().await;
        let mut bytes = Vec::new();
        codec::encode(why, &mut bytes, self.frame_bytes_max)
            .expect("a reason fits into the smallest frame");
        self.exempt(|buffer| {
            frame::ended(buffer, token, &bytes);
        });
    }
}
