//! Sends the subscriptions of this node over one link.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::protocol::{Control, Topic};

use crate::lane::{ControlMessage, ControlSender, DataLane};
use crate::peer::Peer;
use crate::topics::announcer::{Announcer, OwnTopics};

/// The number of consecutive changes that share a [`Hold`]. It is less than most announcements of a burst have.
const HOLD_CHANGES: u64 = 256;

/// The number of holds at which the last one takes all further changes.
const HOLDS_MAX: usize = 1 << 14;

/// The way of publications to a peer. They never change to a later link, which has counted them as missed.
pub(crate) struct Route {
    pub(crate) peer: Arc<Peer>,
    pub(crate) lane: Arc<DataLane>,
}

pub(super) struct Link {
    pub(super) route: Arc<Route>,
    pub(super) announcer: Announcer,
    /// True until the peer knows the older subscriptions, which lack its publications so far.
    pub(super) ends_interruption: bool,
    control: ControlSender,
    /// The first one never grows, so that messages pass during an endless burst.
    holds: VecDeque<Hold>,
}

/// Subscriptions that found the window full. Messages behind `signal` wait until the peer has confirmed `version`.
struct Hold {
    signal: u64,
    version: u64,
}

impl Link {
    pub(super) fn open(route: Route, control: ControlSender, own: &OwnTopics) -> Self {
        let mut link = Self {
            route: Arc::new(route),
            announcer: Announcer::new(own),
            ends_interruption: !own.by_name.is_empty(),
            control,
            holds: VecDeque::new(),
        };
        link.flush(own);
        link
    }

    /// Sends the latest change of `own`, or keeps it until the window has room.
    pub(super) fn announce(&mut self, own: &OwnTopics, topic: &Topic, added: u64) {
        self.announcer.note_change(topic, added);
        self.flush(own);
        if added == own.version && !self.announcer.has_sent(added) {
            let signal = self.route.lane.signals.add_withheld();
            let count = self.holds.len();
            let joins = |last: &Hold| {
                count == HOLDS_MAX || last.version / HOLD_CHANGES == added / HOLD_CHANGES
            };
            match self.holds.back_mut() {
                Some(last) if count > 1 && joins(last) => last.version = added,
                _ => self.holds.push_back(Hold { signal, version: added }),
            }
            self.announcer.await_version(added);
        }
    }

    /// Handles the answer to a ping. Returns whether it confirms announcements.
    pub(super) fn ponged(&mut self, own: &OwnTopics, token: u64) -> bool {
        if !self.announcer.ponged(token) {
            return false;
        }
        while self.holds.pop_front_if(|it| it.version <= self.announcer.confirmed.version).is_some()
        {
            self.route.lane.withhold_from(self.holds.front().map(|it| it.signal));
        }
        self.flush(own);
        true
    }

    /// Sends as much as the window allows.
    pub(super) fn flush(&mut self, own: &OwnTopics) {
        while let Some(announcement) = self.announcer.next_announcement(own) {
            let message = ControlMessage::Subscriptions(announcement);
            ControlSender::send_to_all([&self.control], &message);
            self.ping();
        }
        self.ping();
    }

    fn ping(&mut self) {
        if let Some(token) = self.announcer.next_ping() {
            self.control.send(&Control::Ping { token });
        }
    }
}
