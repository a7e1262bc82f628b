//! The links of this node, with the memory of those that have ended.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::observe::conduct::Conduct;
use crate::observe::observed::Peering;
use crate::observe::observer::Observer;
use crate::observe::rules;
use crate::observe::schema::{Finding, Link};
use crate::observe::text::{clean, millis};
use crate::protocol::{Endpoint, LinkEnd, NodeId, NodeName, PeerState};

/// Number of samples of silence that are kept for each peer.
const SILENCES_MAX: usize = 60;

/// The peers that this node was linked with, for as long as the node knows them.
#[derive(Default)]
pub(crate) struct Contacts(BTreeMap<NodeName, Contact>);

#[derive(Default)]
struct Contact {
    heard_at: Option<Instant>,
    ended: Option<(Instant, &'static str)>,
    sent_bytes: u64,
    bytes_per_second: u64,
    /// The paused actor in the last two samples.
    paused_actors: [Option<u64>; 2],
    silences_ms: VecDeque<u32>,
    conduct: Conduct,
}

impl Contacts {
    pub(crate) fn ended(&mut self, peer: &NodeId, why: &LinkEnd) {
        let state = match why {
            LinkEnd::Goodbye => "left",
            LinkEnd::Silent | LinkEnd::Down | LinkEnd::Renewed => "silent",
            LinkEnd::Untrusted(_) | LinkEnd::Violation(_) => "rejected",
            LinkEnd::Parted(end) if matches!(**end, LinkEnd::Untrusted(_)) => "rejected",
            _ => "closed",
        };
        let (contact, now) = (self.0.entry(peer.name.clone()).or_default(), Instant::now());
        contact.conduct.ended(now, peer.incarnation, why);
        contact.heard_at = contact.heard_at.filter(|_| state == "silent").or(Some(now));
        (contact.ended, contact.sent_bytes) = (Some((now, state)), 0);
    }

    pub(crate) fn sample(&mut self, peering: &Peering, elapsed: Duration) {
        let known: BTreeSet<_> = peering.view.peers.iter().map(|peer| &peer.name).collect();
        self.0.retain(|name, _| known.contains(name));
        for link in &peering.links {
            let contact = self.0.entry(link.peer.name.clone()).or_default();
            let sent = link.sent_bytes.saturating_sub(contact.sent_bytes);
            contact.bytes_per_second = sent * 1000 / millis(elapsed).max(1);
            (contact.heard_at, contact.sent_bytes) = (Some(link.heard_at), link.sent_bytes);
            contact.paused_actors = [contact.paused_actors[1], link.paused_actor];
        }
        let now = Instant::now();
        let readings: BTreeMap<_, _> =
            peering.links.iter().map(|link| (&link.peer.name, link)).collect();
        for (name, contact) in &mut self.0 {
            contact.conduct.sample(now, readings.get(&name).copied());
            if contact.silences_ms.len() == SILENCES_MAX {
                contact.silences_ms.pop_front();
            }
            let silence = contact.heard_at.map_or(0, |at| millis(at.elapsed()));
            contact.silences_ms.push_back(silence.try_into().unwrap_or(u32::MAX));
        }
    }

    /// Applies the rules on links.
    pub(crate) fn findings(&self, me: &str) -> Vec<Finding> {
        let now = Instant::now();
        let judge = |(peer, contact): (&NodeName, &Contact)| {
            rules::link(me, peer.as_str(), &contact.conduct.symptoms(now))
        };
        self.0.iter().filter_map(judge).take(rules::COUNTED_MAX).collect()
    }

    pub(crate) fn silences_ms(&self, peer: &str) -> Vec<u64> {
        let contact = NodeName::new(peer).ok().and_then(|name| self.0.get(&name));
        contact.iter().flat_map(|it| &it.silences_ms).map(|ms| u64::from(*ms)).collect()
    }
}

impl Observer {
    /// Returns a row for each peer that this node is, was, or should be linked with.
    pub(crate) fn links(&self, peering: &Peering) -> Vec<Link> {
        let Peering { view, now, links } = peering;
        let readings: BTreeMap<_, _> = links.iter().map(|link| (&link.peer.name, link)).collect();
        let members: BTreeMap<_, _> =
            view.members.iter().map(|it| (&it.member.node.name, it)).collect();
        let (state, mut rows) = (self.state.lock(), Vec::new());
        for peer in &view.peers {
            let member = members.get(&peer.name).filter(|member| !member.state.is_over());
            let contact = state.contacts.0.get(&peer.name);
            let address =
                peer.endpoints.first().map(|it| clean(&it.to_string())).unwrap_or_default();
            let mut row = Link {
                from: self.me.clone(),
                to: peer.name.to_string(),
                address,
                is_one_way: contact.is_some_and(|it| it.conduct.is_one_way()),
                ..Link::default()
            };
            if let (Some(link), PeerState::Linked { since, .. }) =
                (readings.get(&peer.name), peer.state)
            {
                let silence = link.heard_at.elapsed();
                row.state = if silence >= self.quiet_after { "quiet" } else { "up" }.to_owned();
                (row.for_ms, row.heard_ms) =
                    (millis(now.saturating_sub(since)), Some(millis(silence)));
                row.round_trip_ms = link.round_trip.map(|time| time.as_micros() as f64 / 1e3);
                (row.unsent_bytes, row.open_asks) = (link.unsent_bytes, link.open_asks);
                row.bytes_per_second = contact.map_or(0, |it| it.bytes_per_second);
                let is_held = contact.is_some_and(|it| it.paused_actors == [link.paused_actor; 2]);
                row.paused_actor =
                    link.paused_actor.filter(|_| is_held).map(|id| format!("{id:x}"));
                row.stalled_lane = link.stalled.map(|(lane, _)| lane.to_string());
                row.connects_from = other_host(link.path.origin.as_deref(), peer.endpoints.first());
                rows.push(row);
                continue;
            }
            let ended = contact.and_then(|it| it.ended);
            // A peer that has returned as a new incarnation begins anew.
            let ended = ended.filter(|_| {
                member.is_none_or(|it| it.state != crate::protocol::MemberState::Joining)
            });
            let (state, time) = match (ended, member) {
                (Some((at, state)), _) => (state, at.elapsed()),
                // Two nodes that do not listen are never linked.
                (None, Some(it))
                    if it.member.profile.endpoint().or(self.profile.endpoint()).is_some() =>
                {
                    ("dialling", now.saturating_sub(it.since))
                }
                _ => continue,
            };
            (row.state, row.for_ms, row.peer_is_down) =
                (state.to_owned(), millis(time), member.is_none());
            row.heard_ms = contact.and_then(|it| it.heard_at).map(|at| millis(at.elapsed()));
            row.error = peer.last_error.as_ref().map(|why| clean(why.as_str()));
            rows.push(row);
        }
        rows
    }
}

/// Returns the IP address of `origin`, if `endpoint` has another one.
fn other_host(origin: Option<&str>, endpoint: Option<&Endpoint>) -> Option<String> {
    let ip = |address: &str| Some(address.parse::<SocketAddr>().ok()?.ip().to_canonical());
    let (origin, known) = (ip(origin?)?, ip(endpoint?.as_str())?);
    (origin != known && !origin.is_loopback()).then(|| origin.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_origin_of_a_peer_is_shown_only_if_it_is_known_to_differ_from_its_address() {
        for (origin, endpoint, shown) in [
            ("10.0.0.55:4000", "10.0.0.5:7401", Some("10.0.0.55")),
            ("10.0.0.5:4000", "10.0.0.5:7401", None),
            ("[::ffff:10.0.0.5]:4000", "10.0.0.5:7401", None),
            ("10.0.0.55:4000", "node-5:7401", None),
            ("127.0.0.1:4000", "10.0.0.5:7401", None),
        ] {
            let found = other_host(Some(origin), Some(&endpoint.parse().unwrap()));
            assert_eq!(found.as_deref(), shown, "{origin} {endpoint}");
        }
    }
}
