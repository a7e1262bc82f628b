//! The credit for the large messages of a peer.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use umbel_actors::wire::{Charge, Credit};

use super::super::data::DataLane;
use super::part::{Account, Part};
use super::{Bulk, WINDOW_BYTES};

/// The credit for the large messages, or for the large answers, of a peer.
///
/// Released credit is granted at once. A grant costs one frame, which is little compared to a large
/// message, and the next message may need the whole window.
pub(super) struct Grants {
    lane: Weak<DataLane>,
    account: Account,
    granted: AtomicU64,
    /// The receiver of each charged message, if that is an actor. The credit limits their number to 64.
    receivers: Mutex<Vec<Option<u64>>>,
}

/// The credit that one large message holds.
struct Held {
    grants: Arc<Grants>,
    receiver: Option<u64>,
}

impl Grants {
    pub(super) fn new(lane: Weak<DataLane>, account: Account) -> Self {
        Self { lane, account, granted: AtomicU64::new(WINDOW_BYTES), receivers: Mutex::default() }
    }

    /// Returns the number of bytes granted to the peer since the lane opened.
    pub(super) fn granted(&self) -> u64 {
        self.granted.load(Ordering::Acquire)
    }

    pub(super) fn charge(self: &Arc<Self>, receiver: Option<u64>, bytes: u32) -> Charge {
        self.receivers.lock().push(receiver);
        Charge::new(Arc::new(Held { grants: self.clone(), receiver }), bytes)
    }

    pub(super) fn part(&self) -> Part<'static> {
        Part::Credit { account: self.account, granted: self.granted() }
    }
}

impl Bulk {
    /// Returns the actors that hold credit for messages, or none if a publication holds some, too.
    pub(crate) fn holders(&self) -> Vec<u64> {
        self.messages.receivers.lock().iter().copied().collect::<Option<_>>().unwrap_or_default()
    }
}

impl Credit for Held {
    fn release(&self, bytes: u32) {
        let Self { grants, receiver } = self;
        let mut receivers = grants.receivers.lock();
        if let Some(place) = receivers.iter().position(|it| it == receiver) {
            receivers.swap_remove(place);
        }
        drop(receivers);
        grants.granted.fetch_add(u64::from(bytes), Ordering::AcqRel);
        if let Some(lane) = grants.lane.upgrade() {
            // Grants are totals, so the latest one replaces all earlier ones.
            lane.bulk.reply(&grants.part());
        }
    }
}
