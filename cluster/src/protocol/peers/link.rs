//! Links that come up and end.

use super::roster::{Dial, Link, Target};
use super::{Peers, StepContext};
use crate::protocol::{Endpoint, LinkEnd, LinkId, NodeId, NodeName, PeersOutput, Reason};

impl Peers {
    pub(super) fn link_up(
        &mut self,
        cx: &mut StepContext,
        link: LinkId,
        peer: NodeId,
        listen: Option<Endpoint>,
    ) {
        match self.take_dial(link) {
            Some(dial) => self.dialled_link_up(cx, link, &peer, listen, &dial),
            None => self.accepted_link_up(cx, link, &peer),
        }
    }

    fn accepted_link_up(&mut self, cx: &mut StepContext, link: LinkId, id: &NodeId) {
        let peer = self.roster.peers.get_mut(&id.name);
        let peer = peer.filter(|peer| peer.incarnation == Some(id.incarnation));
        let held = peer.and_then(|peer| peer.link.as_mut()).filter(|held| held.id == link);
        match held {
            None => cx.outputs.push(PeersOutput::Close { link, why: LinkEnd::Unwanted }),
            Some(held) if held.up => {}
            Some(held) => {
                held.up = true;
                held.since = cx.now;
                self.announce(cx, link, id, false);
            }
        }
    }

    fn dialled_link_up(
        &mut self,
        cx: &mut StepContext,
        link: LinkId,
        id: &NodeId,
        listen: Option<Endpoint>,
        dial: &Dial,
    ) {
        if let Err(why) = self.may_keep(cx, link, id, dial) {
            if id.name == self.me.name {
                self.drop_own_seed(cx, &dial.endpoint);
            }
            if !matches!(why, LinkEnd::Replaced { .. }) {
                self.back_off(cx, &dial.target, why.explanation());
            }
            cx.outputs.push(PeersOutput::Close { link, why });
            return;
        }
        let peer = self.roster.peers.get_mut(&id.name).expect("the peer of a kept link is known");
        peer.prove(id.incarnation);
        peer.endpoints.add_verified(dial.endpoint.clone());
        if let Some(listen) = &listen {
            peer.endpoints.add_verified(listen.clone());
        }
        let kept = Link {
            id: link,
            up: true,
            data_lane: true,
            dialled_by_us: true,
            since: cx.now,
            ends_at: None,
        };
        self.roster.set_link(&id.name, kept);
        self.announce(cx, link, id, self.roster.seeds.contains_key(&dial.endpoint));
    }

    /// Decides whether to keep a link that this node dialled. If so, ends any other link with that
    /// peer.
    fn may_keep(
        &mut self,
        cx: &mut StepContext,
        link: LinkId,
        id: &NodeId,
        dial: &Dial,
    ) -> Result<(), LinkEnd> {
        let name = &id.name;
        let another = matches!(&dial.target, Target::Peer(expected) if expected != name);
        if *name == self.me.name || another {
            return Err(LinkEnd::Unwanted);
        }
        if !self.roster.admit(name, self.config.peers_max, cx.now) {
            return Err(LinkEnd::Unwanted);
        }
        let peer = self.roster.peers.get(name).expect("it was just admitted");
        if let Some(by) = peer.fence_against(id.incarnation) {
            // The next dial uses the peer's name, so its hello tells the peer.
            self.resolve_seed(cx, dial, name);
            return Err(LinkEnd::Fenced { by });
        }
        if self.ended_incarnation(name).is_some_and(|over| id.incarnation <= over)
            || self.recent_successor(id).is_some()
        {
            // The next dial uses the peer's name, so its hello tells the peer of an end.
            self.resolve_seed(cx, dial, name);
            return Err(LinkEnd::Down);
        }
        // The answer may be older than the report. A report does not fence for good, so a later
        // dial counts.
        if self.swim.as_ref().is_some_and(|swim| swim.is_replaced_after(id, dial.since)) {
            return Err(LinkEnd::Unwanted);
        }
        let peer = self.roster.peers.get(name).expect("it was just admitted");
        let known = peer.incarnation;
        let held = peer.link.as_ref().map(|held| (held.id, held.dialled_by_us));
        self.resolve_seed(cx, dial, name);
        match held {
            Some(_) if known < Some(id.incarnation) => {
                self.end_link(cx, name, LinkEnd::Fenced { by: id.incarnation });
            }
            Some((held, dialled_by_us)) if dialled_by_us || self.me.name > *name => {
                return Err(LinkEnd::Replaced { by: held });
            }
            Some(_) => self.end_link(cx, name, LinkEnd::Replaced { by: link }),
            None => {}
        }
        Ok(())
    }

    fn announce(&mut self, cx: &mut StepContext, link: LinkId, id: &NodeId, is_seed: bool) {
        self.heartbeats.watch(link, cx.now);
        cx.outputs.push(PeersOutput::PeerUp { peer: id.clone(), link });
        self.swim(cx, |swim, now| swim.linked(now, id, is_seed));
    }

    pub(super) fn link_down(&mut self, cx: &mut StepContext, link: LinkId, why: LinkEnd) {
        if let Some(name) = self.roster.peer_of(link).cloned() {
            self.end_link(cx, &name, why);
        } else {
            self.dial_failed(cx, link, Reason::cut(why.to_string()));
        }
    }

    /// Closes the link with a peer, if there is one, and reports the peer as down if it was up.
    pub(super) fn end_link(&mut self, cx: &mut StepContext, name: &NodeName, why: LinkEnd) {
        let Some(link) = self.roster.take_link(name) else { return };
        self.heartbeats.forget(link.id);
        let Some(peer) = self.roster.peers.get_mut(name) else { return };
        peer.lost = Some(link.id);
        peer.unlinked_since = cx.now;
        peer.said_goodbye |= why == LinkEnd::Goodbye;
        peer.last_error = why.explanation();
        // A short-lived link counts as a failure. Otherwise a peer that accepts and then closes
        // each link would be dialled again without a delay. A link that has lasted until one of its
        // lanes stalled is not short-lived: a long delay would cost its peer the membership.
        let enough = self.config.backoff_max.min(self.config.quiet_after());
        let lasted = cx.now.saturating_sub(link.since) >= enough;
        let attempts = if link.up && lasted { 0 } else { peer.backoff.attempts.saturating_add(1) };
        peer.backoff.attempts = attempts;
        // The node with the greater name waits one step longer, so that the two do not dial
        // simultaneously.
        let yields = self.me.name > *name;
        peer.backoff.wait(&self.config, cx.now, yields, cx.rng.next());
        cx.outputs.push(PeersOutput::Close { link: link.id, why: why.clone() });
        if let (true, Some(incarnation)) = (link.up, peer.incarnation) {
            let peer = NodeId { name: name.clone(), incarnation };
            let down =
                PeersOutput::PeerDown { peer: peer.clone(), link: link.id, why: why.clone() };
            cx.outputs.push(down);
            self.swim(cx, |swim, now| swim.unlinked(now, &peer, &why));
        }
        self.learn_again(cx, name);
    }
}
