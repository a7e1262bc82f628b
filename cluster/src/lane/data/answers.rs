//! The answers to the asks of the peer.

use std::sync::Arc;

use tokio::time::Instant;
use umbel_actors::wire::{Answers, Encode, Unanswered, Wire};

use super::DataLane;
use crate::lane::frame::{self, LENGTH_BYTES};

impl Answers for DataLane {
    fn answer(&self, correlation: u64, encode: Encode<'_>) {
        let Some(lane) = self.me.upgrade() else { return };
        let wire: Arc<dyn Wire> = lane;
        if self.outbox.is_overfull() {
            return self.send_refusal(correlation, &Unanswered::Overloaded);
        }
        let sent = self.encode(&wire, encode, None, |header, payload| {
            let is_large = self.bulk.is_for(payload.len(), header.bytes_max() + payload.len());
            if is_large && self.bulk.is_overfull() {
                self.roll_back(header.asks);
                return self.send_refusal(correlation, &Unanswered::Overloaded);
            }
            if !self.peers_asks.close(correlation) {
                return self.roll_back(header.asks);
            }
            if is_large {
                let mut head = Vec::new();
                frame::answer(&mut head, correlation, header, &[]);
                head.drain(..LENGTH_BYTES);
                let asks = header.asks.to_vec();
                return self.bulk.answer(head, std::mem::take(payload), asks, self.signals.sent());
            }
            self.exempt(|buffer| {
                frame::answer(buffer, correlation, header, payload);
            });
        });
        if let Err(why) = sent {
            self.send_refusal(correlation, &Unanswered::Unencodable(why.to_string()));
        }
    }

    fn refuse(&self, correlation: u64, why: Unanswered) {
        if let Err(why) = self.held.hold(correlation, why)
            && let Err(why) = self.held_by_bulk.hold(correlation, why)
        {
            self.send_refusal(correlation, &why);
        }
    }

    fn is_cancelled(&self, correlation: u64) -> bool {
        self.peers_asks.find(correlation).is_none() || self.outbox.is_closed()
    }

    fn until(&self, correlation: u64) -> Option<Instant> {
        self.peers_asks.find(correlation).flatten()
    }

    fn on_cancel(&self, correlation: u64, cancel: Box<dyn FnOnce() + Send>) {
        self.peers_asks.on_cancel(correlation, cancel);
    }
}
