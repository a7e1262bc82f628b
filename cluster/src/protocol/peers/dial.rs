//! Outgoing dials and their results.

use std::time::Duration;

use super::agenda::Agenda;
use super::roster::{Dial, Target};
use super::{Peers, StepContext};
use crate::protocol::{
    Endpoint, Held, LinkId, NodeName, Over, PeersOutput, Reason, Refusal, SeedDropped,
};

/// A dial that is due. Dials are ordered by their time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DueDial {
    since: Duration,
    target: Target,
    endpoint: Endpoint,
}

impl Peers {
    /// Starts the dials that are due, up to `dials_max`.
    pub(super) fn dial_due(&mut self, cx: &mut StepContext) {
        while self.roster.dials.len() < self.config.dials_max
            && let Some(DueDial { target, endpoint, .. }) = self.next_dial(cx.now)
        {
            self.dial(cx, target, endpoint);
            self.update_deadlines();
        }
    }

    /// Returns the earliest dial of a seed or a verified peer that is due. Without one, returns the
    /// earliest dial of a peer that is known only from reports.
    fn next_dial(&self, now: Duration) -> Option<DueDial> {
        // A seed and a peer may be the same node. One dial is enough to find out.
        let is_free =
            |due: &DueDial| self.roster.dials.values().all(|dial| dial.endpoint != due.endpoint);
        let first = |dials: &Agenda<NodeName>| {
            dials.due(now).filter_map(|name| self.dial_of(name)).find(is_free)
        };
        let seeds = self.roster.seeds.iter();
        let seeds = seeds.filter(|(_, seed)| seed.is_to_dial() && seed.backoff.until <= now);
        let seeds = seeds.map(|(endpoint, seed)| DueDial {
            since: seed.backoff.until,
            target: Target::Seed(endpoint.clone()),
            endpoint: endpoint.clone(),
        });
        let verified = seeds.filter(is_free).chain(first(&self.deadlines.verified_dials)).min();
        verified.or_else(|| first(&self.deadlines.reported_dials))
    }

    fn dial_of(&self, name: &NodeName) -> Option<DueDial> {
        let peer = self.roster.peers.get(name)?;
        let mut endpoints = self.roster.endpoints_of(name, peer);
        // Each failure advances to the next endpoint.
        let turn = (peer.backoff.attempts as usize).checked_rem(endpoints.len())?;
        let (target, endpoint) = (Target::Peer(name.clone()), endpoints.swap_remove(turn));
        Some(DueDial { since: peer.backoff.until, target, endpoint })
    }

    fn dial(&mut self, cx: &mut StepContext, target: Target, endpoint: Endpoint) {
        let link = loop {
            let link = LinkId(cx.rng.next());
            if !self.roster.knows_link(link) {
                break link;
            }
        };
        let (expect, held) = match &target {
            Target::Seed(seed) => {
                if let Some(seed) = self.roster.seeds.get_mut(seed) {
                    seed.dial = Some(link);
                }
                (None, Held::default())
            }
            Target::Peer(name) => {
                let peer = self.roster.peers.get_mut(name);
                let lost = peer.and_then(|peer| {
                    peer.dial = Some(link);
                    peer.lost
                });
                let over = self
                    .ended_incarnation(name)
                    .map(|life| Over { life, side: self.side_against(name) });
                (Some(name.clone()), Held { lost, over })
            }
        };
        let dial = Dial { target, endpoint: endpoint.clone(), since: cx.now, went_first: false };
        self.roster.dials.insert(link, dial);
        cx.outputs.push(PeersOutput::Dial { link, endpoint, expect, held });
    }

    /// Removes a finished dial from all tables and returns it.
    pub(super) fn take_dial(&mut self, link: LinkId) -> Option<Dial> {
        let dial = self.roster.dials.remove(&link)?;
        match &dial.target {
            Target::Seed(endpoint) => {
                if let Some(seed) = self.roster.seeds.get_mut(endpoint) {
                    seed.dial = None;
                }
            }
            Target::Peer(name) => {
                if let Some(peer) = self.roster.peers.get_mut(name) {
                    peer.dial = None;
                }
            }
        }
        Some(dial)
    }

    /// Records a failed dial, and sets the delay before the next one.
    pub(super) fn back_off(
        &mut self,
        cx: &mut StepContext,
        target: &Target,
        error: Option<Reason>,
    ) {
        let random = cx.rng.next();
        match target {
            Target::Seed(endpoint) => {
                if let Some(seed) = self.roster.seeds.get_mut(endpoint) {
                    seed.last_error = error;
                    seed.backoff.failed(&self.config, cx.now, random);
                }
            }
            Target::Peer(name) => {
                if let Some(peer) = self.roster.peers.get_mut(name) {
                    // If another dial has succeeded in the meantime, there is no error to report.
                    peer.last_error = error.filter(|_| peer.link.is_none());
                    peer.backoff.failed(&self.config, cx.now, random);
                }
            }
        }
    }

    pub(super) fn dial_failed(&mut self, cx: &mut StepContext, link: LinkId, reason: Reason) {
        if let Some(dial) = self.take_dial(link) {
            self.back_off(cx, &dial.target, Some(reason));
        }
    }

    pub(super) fn dial_refused(
        &mut self,
        cx: &mut StepContext,
        link: LinkId,
        by: NodeName,
        refusal: Refusal,
    ) {
        let Some(dial) = self.take_dial(link) else { return };
        self.back_off(cx, &dial.target, Some(Reason::cut(refusal.to_string())));
        match refusal {
            Refusal::Over(over) => self.refused_as_down(cx, &by, &over),
            Refusal::Fenced { known } if known >= self.me.incarnation => {
                cx.outputs.push(PeersOutput::Superseded { by, known });
            }
            Refusal::SameNode if by == self.me.name => self.drop_own_seed(cx, &dial.endpoint),
            Refusal::WrongNode { .. } => self.remove_wrong_endpoint(&dial),
            Refusal::AlreadyLinked { link } => {
                self.resolve_seed(cx, &dial, &by);
                self.record_lost_link(&by, link);
            }
            Refusal::Crossed => self.resolve_seed(cx, &dial, &by),
            _ => {}
        }
    }

    pub(super) fn drop_own_seed(&mut self, cx: &mut StepContext, endpoint: &Endpoint) {
        if self.roster.seeds.remove(endpoint).is_some() {
            if self.roster.own_seeds.len() < self.config.seeds_max {
                self.roster.own_seeds.insert(endpoint.clone());
            }
            let (endpoint, why) = (endpoint.clone(), SeedDropped::Myself);
            cx.outputs.push(PeersOutput::SeedDropped { endpoint, why });
        }
    }

    /// Removes an endpoint of a peer, because another node answered there.
    fn remove_wrong_endpoint(&mut self, dial: &Dial) {
        let Target::Peer(name) = &dial.target else { return };
        if let Some(peer) = self.roster.peers.get_mut(name) {
            peer.endpoints.remove(&dial.endpoint);
            peer.backoff.hasten(&self.config);
        }
        if let Some(seed) = self.roster.seeds.get_mut(&dial.endpoint) {
            seed.name = None;
        }
    }

    /// Records which node answers at a seed. From now on the peer is dialled, not the seed.
    pub(super) fn resolve_seed(&mut self, cx: &mut StepContext, dial: &Dial, name: &NodeName) {
        if *name == self.me.name
            || !self.roster.seeds.contains_key(&dial.endpoint)
            || !self.roster.admit(name, self.config.peers_max, cx.now)
        {
            return;
        }
        if let Some(seed) = self.roster.seeds.get_mut(&dial.endpoint) {
            seed.name = Some(name.clone());
            seed.backoff.attempts = 0;
            seed.last_error = None;
        }
    }

    /// Records that this node has lost a link that the peer still has. The next hello reports it.
    fn record_lost_link(&mut self, by: &NodeName, link: LinkId) {
        if self.roster.knows_link(link) {
            return;
        }
        if let Some(peer) = self.roster.peers.get_mut(by) {
            peer.lost = Some(link);
        }
    }
}
