//! The deadlines of all peers, so that a step looks only at peers that have changed or are due.

use std::collections::BTreeSet;
use std::time::Duration;

use super::agenda::Agenda;
use super::roster::Peer;
use super::{Peers, StepContext};
use crate::protocol::{LinkEnd, NodeName, Reason};

/// An index of the roster by time. [`Peers::update_deadlines`] derives it from the roster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Deadlines {
    /// The ends of accepted links that are not up yet, and of links whose peers have ended.
    links: Agenda<NodeName>,
    /// The times at which unreachable peers are forgotten.
    removals: Agenda<NodeName>,
    /// The next dials of seeds and of peers that have proven their names.
    pub(super) verified_dials: Agenda<NodeName>,
    /// The next dials of peers that are known only from reports.
    pub(super) reported_dials: Agenda<NodeName>,
    /// The peers that answer at seeds.
    seed_names: BTreeSet<NodeName>,
}

impl Peers {
    /// Computes the deadlines of the peers that have changed since the last call.
    pub(super) fn update_deadlines(&mut self) {
        let seed_names = self.roster.seed_names();
        let mut changed = self.roster.peers.take_changed();
        changed.extend(seed_names.symmetric_difference(&self.deadlines.seed_names).cloned());
        for name in &changed {
            let peer = self.roster.peers.get(name);
            let is_seed = seed_names.contains(name);
            let link_end = peer.and_then(|peer| peer.link.as_ref()).and_then(|link| {
                let handshake_end = link.since.saturating_add(self.config.handshake_max);
                if link.up { link.ends_at } else { Some(handshake_end) }
            });
            // Members are kept, since other nodes report a member only once.
            let is_member = self.swim.as_ref().is_some_and(|swim| swim.member(name).is_some());
            let removal = peer.filter(|_| !is_seed && !is_member);
            let removal = removal.and_then(|peer| peer.forgotten_at(&self.config));
            let dial = peer.filter(|peer| is_to_dial(peer, is_seed)).map(|peer| peer.backoff.until);
            let is_verified = is_seed || peer.is_some_and(|peer| peer.incarnation.is_some());
            self.deadlines.links.set(name, link_end);
            self.deadlines.removals.set(name, removal);
            self.deadlines.verified_dials.set(name, dial.filter(|_| is_verified));
            self.deadlines.reported_dials.set(name, dial.filter(|_| !is_verified));
        }
        self.deadlines.seed_names = seed_names;
    }

    /// Ends the handshakes that are late and the links of peers that have ended, and forgets the
    /// peers that have been unreachable for too long.
    pub(super) fn expire(&mut self, cx: &mut StepContext) {
        let late = |since: Duration| since.saturating_add(self.config.handshake_max) <= cx.now;
        let dials = self.roster.dials.iter().filter(|(_, dial)| late(dial.since));
        for link in dials.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.dial_failed(cx, link, Reason::cut("the dial was not answered in time"));
        }
        self.update_deadlines();
        for name in self.deadlines.links.take_due(cx.now) {
            let link = self.roster.peers.get(&name).and_then(|peer| peer.link.as_ref());
            let why = if link.is_some_and(|it| it.up) { LinkEnd::Down } else { LinkEnd::Silent };
            self.end_link(cx, &name, why);
        }
        self.update_deadlines();
        for name in self.deadlines.removals.take_due(cx.now) {
            self.roster.peers.remove(&name);
        }
        self.update_deadlines();
    }

    /// Returns the earliest deadline of a peer, a seed or a dial.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let Deadlines { links, removals, verified_dials, reported_dials, .. } = &self.deadlines;
        let handshakes = self.roster.dials.values().map(|dial| dial.since);
        let handshakes = handshakes.map(|since| since.saturating_add(self.config.handshake_max));
        // A dial that is already due waits for another dial to end, not for a time.
        let seeds = self.roster.seeds.values().filter(|seed| seed.is_to_dial());
        let seeds = seeds.map(|seed| seed.backoff.until).filter(|until| *until > self.now);
        let dials = [verified_dials, reported_dials].map(|dials| dials.first_after(self.now));
        let peers = [links.first(), removals.first()].into_iter().chain(dials).flatten();
        handshakes.chain(seeds).chain(peers).min()
    }
}

fn is_to_dial(peer: &Peer, is_seed: bool) -> bool {
    let has_endpoint = peer.endpoints.iter().next().is_some();
    peer.link.is_none() && peer.dial.is_none() && (is_seed || (has_endpoint && !peer.has_left()))
}
