//! Decisions about incoming connections.

use super::roster::Link;
use super::{Peers, StepContext};
use crate::protocol::{
    Hello, Incarnation, Lane, LinkEnd, NodeId, Over, PeersOutput, Refusal, Side,
};

impl Peers {
    pub(super) fn hello(&mut self, cx: &mut StepContext, token: u64, hello: &Hello) {
        let judged = match hello.lane {
            Lane::Control => self.control_lane(cx, hello),
            Lane::Data => self.data_lane(hello),
            // The caller handles rider lanes itself, since they do not affect links.
            Lane::Rider => Err(Refusal::UnknownLink),
            Lane::Bulk => self.bulk_lane(hello),
        };
        cx.outputs.push(match judged {
            Ok(()) => PeersOutput::Accept { token, link: hello.link },
            Err(refusal) => PeersOutput::Refuse { token, refusal },
        });
    }

    fn control_lane(&mut self, cx: &mut StepContext, hello: &Hello) -> Result<(), Refusal> {
        let name = &hello.node.name;
        let incarnation = hello.node.incarnation;
        if *name == self.me.name {
            return Err(Refusal::namesake(&self.me, &hello.node));
        }
        if self.roster.knows_link(hello.link) {
            return Err(if self.roster.peer_of(hello.link) == Some(name) {
                Refusal::AlreadyLinked { link: hello.link }
            } else {
                Refusal::LinkTaken
            });
        }
        let peer = self.roster.peers.get(name);
        if let Some(known) = peer.and_then(|peer| peer.fence_against(incarnation)) {
            return Err(self.fence(cx, &hello.node, known));
        }
        self.check_down_claims(cx, &hello.node, hello.held.over.as_ref())?;
        if let Some(known) = self.recent_successor(&hello.node) {
            return Err(Refusal::Fenced { known });
        }
        let peer = self.roster.peers.get(name);
        let held = peer.and_then(|peer| Some((peer.incarnation?, peer.link.as_ref()?.id)));
        match held {
            Some((known, _)) if known < incarnation => {
                self.end_link(cx, name, LinkEnd::Fenced { by: incarnation });
            }
            Some((_, link)) if hello.held.lost == Some(link) => {
                self.end_link(cx, name, LinkEnd::Replaced { by: hello.link });
            }
            Some((_, link)) => return Err(Refusal::AlreadyLinked { link }),
            None => {}
        }
        if self.goes_first(hello) {
            return Err(Refusal::Crossed);
        }
        if !self.roster.admit(name, self.config.peers_max, cx.now) {
            return Err(Refusal::TooManyPeers { peers_max: self.config.peers_max });
        }
        let peer = self.roster.peers.get_mut(name).expect("it was just admitted");
        peer.prove(incarnation);
        if let Some(listen) = &hello.listen {
            peer.endpoints.add_verified(listen.clone());
        }
        let link = Link {
            id: hello.link,
            up: false,
            data_lane: false,
            dialled_by_us: false,
            since: cx.now,
            ends_at: None,
        };
        self.roster.set_link(name, link);
        Ok(())
    }

    /// Returns the refusal for a node that is fenced by its incarnation `known`.
    ///
    /// If `known` has ended, the node's clock was set back between two starts. The refusal then
    /// asks the node to continue with an incarnation after `known`.
    fn fence(&self, cx: &StepContext, node: &NodeId, known: Incarnation) -> Refusal {
        let is_over =
            match self.swim.as_ref().and_then(|swim| swim.member(&node.name)) {
                Some(_) => self.ended_incarnation(&node.name).is_some_and(|over| over >= known),
                // Members that are down are forgotten after some time.
                None => self.roster.peers.get(&node.name).is_some_and(|peer| {
                    peer.forgotten_at(&self.config).is_some_and(|at| at <= cx.now)
                }),
            };
        if node.incarnation == known || !is_over {
            return Refusal::Fenced { known };
        }
        // The node must always yield, so the claim names the largest side.
        let side = Side { linked: u32::MAX, first: self.me.name.clone() };
        Refusal::Over(Over { life: known, side })
    }

    /// Returns whether a dial of this node has priority over the dial of `hello`.
    fn goes_first(&mut self, hello: &Hello) -> bool {
        let by_name = self.roster.peers.get(&hello.node.name).and_then(|peer| peer.dial);
        // The name of a seed that is dialled for the first time is not known yet. Identify it by
        // the endpoint in the hello.
        let seed = hello.listen.as_ref().and_then(|listen| self.roster.seeds.get(listen));
        let ours = by_name.or_else(|| seed.and_then(|seed| seed.dial));
        let Some(dial) = ours.and_then(|link| self.roster.dials.get_mut(&link)) else {
            return false;
        };
        self.me.name < hello.node.name && !std::mem::replace(&mut dial.went_first, true)
    }

    fn data_lane(&mut self, hello: &Hello) -> Result<(), Refusal> {
        let link = self.accepted_link(hello)?;
        if std::mem::replace(&mut link.data_lane, true) {
            return Err(Refusal::AlreadyLinked { link: link.id });
        }
        Ok(())
    }

    /// Accepts a bulk lane, even repeatedly: a dialler that did not receive the welcome tries
    /// again.
    fn bulk_lane(&mut self, hello: &Hello) -> Result<(), Refusal> {
        if self.accepted_link(hello)?.data_lane { Ok(()) } else { Err(Refusal::UnknownLink) }
    }

    fn accepted_link(&mut self, hello: &Hello) -> Result<&mut Link, Refusal> {
        let peer = self.roster.peers.get_mut(&hello.node.name);
        let peer = peer.filter(|peer| peer.incarnation == Some(hello.node.incarnation));
        let link = peer.and_then(|peer| peer.link.as_mut());
        let link = link.filter(|link| link.id == hello.link && !link.dialled_by_us);
        link.ok_or(Refusal::UnknownLink)
    }
}
