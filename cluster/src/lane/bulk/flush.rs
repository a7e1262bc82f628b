//! The wait for all large messages that were queued before some moment.

use std::collections::BTreeSet;
use std::pin::pin;

use tokio::sync::watch;
use tokio::time::timeout;
use umbel_actors::wire::Unanswered;

use super::super::data::encoded;
use super::super::frame::{self, Frame};
use super::Bulk;
use super::incoming::STALL_TIMEOUT;

impl Bulk {
    pub(in crate::lane) fn has_unwritten(&self) -> bool {
        self.state.lock().outgoing.has_unwritten()
    }

    /// Makes the lane's task look again for messages that it may write.
    pub(in crate::lane) fn wake(&self) {
        self.change(|_| ());
    }

    /// Waits until each message and answer that is queued now has an outcome. Returns `false` if
    /// the lane has closed, because some of them may then be lost.
    ///
    /// No actor can prolong this wait. Queued messages already have their credit, and the credit of
    /// answers returns on their delivery.
    pub(in crate::lane) async fn flush(&self) -> bool {
        let mut returned = pin!(self.tickets.until_returned());
        while timeout(STALL_TIMEOUT, &mut returned).await.is_err() {
            if !self.is_open() {
                self.refuse_answers();
            }
        }
        !self.state.lock().closed
    }

    /// Refuses the answers that wait for the lane to open. Messages wait for that in their senders.
    fn refuse_answers(&self) {
        let Some(lane) = self.lane.upgrade() else { return };
        let why = encoded(&Unanswered::Overloaded);
        for answer in self.change(|state| state.outgoing.take_waiting_answers()) {
            if let Ok(Frame::Answer { correlation, .. }) = Frame::read(&answer.head) {
                lane.exempt(|buffer| {
                    frame::refusal(buffer, correlation, &why);
                });
            }
            lane.roll_back(&answer.asks);
            self.release(&lane, &answer);
        }
    }
}

/// The tickets of the large messages and answers that have no outcome yet.
#[derive(Debug, Default)]
pub(super) struct Tickets(watch::Sender<Numbers>);

#[derive(Debug, Default)]
struct Numbers {
    latest: u64,
    held: BTreeSet<u64>,
}

/// The position of a large message in the order of queueing. It is returned when it is dropped.
#[derive(Debug)]
pub(super) struct Ticket {
    number: u64,
    numbers: watch::Sender<Numbers>,
}

impl Tickets {
    pub(super) fn issue(&self) -> Ticket {
        let mut number = 0;
        self.0.send_if_modified(|numbers| {
            numbers.latest += 1;
            number = numbers.latest;
            numbers.held.insert(number);
            false
        });
        Ticket { number, numbers: self.0.clone() }
    }

    /// Waits until the tickets that are held now are returned. Later tickets do not count.
    async fn until_returned(&self) {
        let latest = self.0.borrow().latest;
        let returned = |numbers: &Numbers| numbers.held.first().is_none_or(|held| *held > latest);
        // The wait cannot fail, because `self` is a sender.
        let _ = self.0.subscribe().wait_for(returned).await;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.numbers.send_if_modified(|numbers| {
            let was_oldest = numbers.held.first() == Some(&self.number);
            numbers.held.remove(&self.number);
            was_oldest
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_wait_ends_with_the_last_earlier_ticket_and_ignores_later_ones() {
        let tickets = Tickets::default();
        let (first, second, third) = (tickets.issue(), tickets.issue(), tickets.issue());
        let mut returned = pin!(tickets.until_returned());
        assert!((&mut returned).now_or_never().is_none());
        let _later = tickets.issue();
        drop((third, first));
        assert!((&mut returned).now_or_never().is_none());
        drop(second);
        assert!(returned.now_or_never().is_some());
    }
}
