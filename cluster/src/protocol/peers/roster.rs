//! The tables of [`Peers`](crate::protocol::Peers): known peers, seeds, dials and links.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::Duration;

use super::backoff::Backoff;
use crate::protocol::{Endpoint, Incarnation, LinkId, NodeName, PeerState, PeerView};
use crate::protocol::{PeersConfig, Reason, SeedView};

/// Maximum number of verified endpoints of a peer: the one that it advertises, and the one that was
/// dialled successfully.
const VERIFIED_MAX: usize = 2;
/// Maximum number of endpoints of a peer that were reported by other nodes. There are several, so
/// that a false one does not displace the right one.
const REPORTED_MAX: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Roster {
    pub(crate) peers: KnownPeers,
    pub(crate) seeds: BTreeMap<Endpoint, Seed>,
    /// Seeds that are this node itself. They are remembered, since a source of seeds may return
    /// them again.
    pub(crate) own_seeds: BTreeSet<Endpoint>,
    pub(crate) dials: BTreeMap<LinkId, Dial>,
    /// The peer of each link, accepted or up. **Invariant:** `links[l] == n` if and only if
    /// `peers[n].link` has the id `l`.
    links: BTreeMap<LinkId, NodeName>,
}

/// The peers by name. It records which of them were accessed mutably, because their deadlines may
/// have changed.
#[derive(Debug, Default)]
pub(crate) struct KnownPeers {
    peers: BTreeMap<NodeName, Peer>,
    changed: BTreeSet<NodeName>,
}

#[derive(Debug)]
pub(crate) struct Peer {
    /// The latest incarnation that was proven by a certificate. Only this one fences earlier ones.
    pub(crate) incarnation: Option<Incarnation>,
    /// The latest incarnation that other nodes reported.
    pub(crate) reported_incarnation: Option<Incarnation>,
    pub(crate) endpoints: Endpoints,
    pub(crate) link: Option<Link>,
    pub(crate) dial: Option<LinkId>,
    pub(crate) backoff: Backoff,
    /// The link that this node has lost, but that the peer may still have.
    pub(crate) lost: Option<LinkId>,
    pub(crate) said_goodbye: bool,
    /// The time at which `incarnation` ended as a member.
    pub(crate) ended_at: Option<Duration>,
    pub(crate) unlinked_since: Duration,
    pub(crate) last_error: Option<Reason>,
}

#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) up: bool,
    pub(crate) data_lane: bool,
    pub(crate) dialled_by_us: bool,
    pub(crate) since: Duration,
    /// Time at which the link is closed, because its peer has ended.
    pub(crate) ends_at: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct Seed {
    pub(crate) name: Option<NodeName>,
    pub(crate) dial: Option<LinkId>,
    pub(crate) backoff: Backoff,
    pub(crate) last_error: Option<Reason>,
}

#[derive(Debug)]
pub(crate) struct Dial {
    pub(crate) target: Target,
    pub(crate) endpoint: Endpoint,
    pub(crate) since: Duration,
    /// True if a dial of the peer was refused because this one has priority.
    pub(crate) went_first: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Seed(Endpoint),
    Peer(NodeName),
}

impl Roster {
    pub(crate) fn peer_of(&self, link: LinkId) -> Option<&NodeName> {
        self.links.get(&link)
    }

    /// Returns whether a link or a dial has this id.
    pub(crate) fn knows_link(&self, link: LinkId) -> bool {
        self.links.contains_key(&link) || self.dials.contains_key(&link)
    }

    pub(crate) fn set_link(&mut self, name: &NodeName, link: Link) {
        let peer = self.peers.get_mut(name).expect("a link belongs to a known peer");
        assert!(peer.link.is_none(), "a peer has one link at a time");
        self.links.insert(link.id, name.clone());
        peer.link = Some(link);
    }

    pub(crate) fn take_link(&mut self, name: &NodeName) -> Option<Link> {
        let link = self.peers.get_mut(name)?.link.take()?;
        self.links.remove(&link.id);
        Some(link)
    }

    /// Returns the names of the nodes that answered at seeds.
    pub(crate) fn seed_names(&self) -> BTreeSet<NodeName> {
        self.seeds.values().filter_map(|seed| seed.name.clone()).collect()
    }

    /// Returns the endpoints at which a peer can be dialled: first verified ones, then those
    /// reported by other nodes, then seeds.
    pub(crate) fn endpoints_of(&self, name: &NodeName, peer: &Peer) -> Vec<Endpoint> {
        let seeds = self.seeds.iter().filter(|(_, seed)| seed.name.as_ref() == Some(name));
        let mut all: Vec<Endpoint> = Vec::new();
        for endpoint in peer.endpoints.iter().chain(seeds.map(|(endpoint, _)| endpoint)) {
            if !all.contains(endpoint) {
                all.push(endpoint.clone());
            }
        }
        all
    }

    /// Adds a peer that has proven its name, unless it is already known.
    ///
    /// At the limit, it replaces a peer that is not linked: preferably one that is only known from
    /// reports, and the one that has been unlinked for the longest time. Returns `false` if all
    /// peers are linked or are seeds.
    pub(crate) fn admit(&mut self, name: &NodeName, peers_max: usize, now: Duration) -> bool {
        if self.peers.contains_key(name) {
            return true;
        }
        if self.peers.len() >= peers_max {
            let seeds = self.seed_names();
            let dispensable =
                |(name, peer): &(&NodeName, &Peer)| peer.link.is_none() && !seeds.contains(*name);
            let rank = |(_, peer): &(&NodeName, &Peer)| {
                (peer.incarnation.is_some(), peer.dial.is_some(), peer.unlinked_since)
            };
            let victim = self.peers.iter().filter(dispensable).min_by_key(rank);
            let Some(victim) = victim.map(|(name, _)| name.clone()) else { return false };
            self.forget(&victim);
        }
        self.peers.insert(name.clone(), Peer::new(now));
        true
    }

    fn forget(&mut self, name: &NodeName) {
        if let Some(dial) = self.peers.remove(name).and_then(|peer| peer.dial) {
            self.dials.remove(&dial);
        }
    }

    /// Cancels all dials and returns their link ids.
    pub(crate) fn cancel_dials(&mut self) -> Vec<LinkId> {
        for peer in self.peers.values_mut() {
            peer.dial = None;
        }
        for seed in self.seeds.values_mut() {
            seed.dial = None;
        }
        std::mem::take(&mut self.dials).into_keys().collect()
    }

    pub(crate) fn view_peers(&self) -> Vec<PeerView> {
        let seeds = self.seed_names();
        let view = |(name, peer): (&NodeName, &Peer)| PeerView {
            name: name.clone(),
            incarnation: peer.incarnation,
            endpoints: self.endpoints_of(name, peer),
            seed: seeds.contains(name),
            state: self.state_of(name, peer),
            attempts: peer.backoff.attempts,
            last_error: peer.last_error.clone(),
        };
        self.peers.iter().map(view).collect()
    }

    pub(crate) fn view_seeds(&self) -> Vec<SeedView> {
        let view = |(endpoint, seed): (&Endpoint, &Seed)| SeedView {
            endpoint: endpoint.clone(),
            name: seed.name.clone(),
            state: match &seed.name {
                Some(_) => PeerState::Resolved,
                None => self.awaited(seed.dial, &seed.backoff),
            },
            attempts: seed.backoff.attempts,
            last_error: seed.last_error.clone(),
        };
        self.seeds.iter().map(view).collect()
    }

    fn state_of(&self, name: &NodeName, peer: &Peer) -> PeerState {
        match &peer.link {
            Some(Link { id, up: true, since, dialled_by_us, .. }) => {
                PeerState::Linked { link: *id, since: *since, dialled_by_us: *dialled_by_us }
            }
            Some(Link { id, since, .. }) => PeerState::Accepting { link: *id, since: *since },
            None if peer.has_left() => PeerState::Left { since: peer.unlinked_since },
            None if peer.dial.is_none() && self.endpoints_of(name, peer).is_empty() => {
                PeerState::Unreachable { since: peer.unlinked_since }
            }
            None => self.awaited(peer.dial, &peer.backoff),
        }
    }

    fn awaited(&self, dial: Option<LinkId>, backoff: &Backoff) -> PeerState {
        match dial.and_then(|link| Some((link, self.dials.get(&link)?))) {
            Some((link, dial)) => PeerState::Dialling { link, since: dial.since },
            None => PeerState::Waiting { since: backoff.since, until: backoff.until },
        }
    }
}

impl KnownPeers {
    pub(crate) fn get_mut(&mut self, name: &NodeName) -> Option<&mut Peer> {
        self.touch(name);
        self.peers.get_mut(name)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.changed.extend(self.peers.keys().cloned());
        self.peers.values_mut()
    }

    pub(crate) fn insert(&mut self, name: NodeName, peer: Peer) {
        self.changed.insert(name.clone());
        self.peers.insert(name, peer);
    }

    pub(crate) fn remove(&mut self, name: &NodeName) -> Option<Peer> {
        self.touch(name);
        self.peers.remove(name)
    }

    /// Marks a peer as changed, if it is known.
    pub(crate) fn touch(&mut self, name: &NodeName) {
        if self.peers.contains_key(name) {
            self.changed.insert(name.clone());
        }
    }

    /// Returns the peers that were changed, added or removed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<NodeName> {
        std::mem::take(&mut self.changed)
    }
}

impl Deref for KnownPeers {
    type Target = BTreeMap<NodeName, Peer>;

    fn deref(&self) -> &Self::Target {
        &self.peers
    }
}

impl Seed {
    /// Returns whether the seed waits for a dial. A seed whose node is known is dialled as a peer.
    pub(crate) fn is_to_dial(&self) -> bool {
        self.name.is_none() && self.dial.is_none()
    }
}

impl Peer {
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            incarnation: None,
            reported_incarnation: None,
            endpoints: Endpoints::default(),
            link: None,
            dial: None,
            backoff: Backoff::at_once(now),
            lost: None,
            said_goodbye: false,
            ended_at: None,
            unlinked_since: now,
            last_error: None,
        }
    }

    /// Returns whether the latest known incarnation of the peer has left the cluster. If other
    /// nodes report a later one, the peer is dialled again.
    pub(crate) fn has_left(&self) -> bool {
        self.said_goodbye && self.reported_incarnation <= self.incarnation
    }

    /// Returns the incarnation that fences `incarnation`, if any: a later one, or `incarnation`
    /// itself if it left the cluster.
    pub(crate) fn fence_against(&self, incarnation: Incarnation) -> Option<Incarnation> {
        let over = |known: Incarnation| match incarnation.cmp(&known) {
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Equal => self.said_goodbye,
            std::cmp::Ordering::Greater => false,
        };
        self.incarnation.filter(|known| over(*known))
    }

    /// Records an incarnation that was proven by a certificate and is not fenced.
    pub(crate) fn prove(&mut self, incarnation: Incarnation) {
        if self.incarnation != Some(incarnation) {
            self.incarnation = Some(incarnation);
            self.said_goodbye = false;
            self.ended_at = None;
            self.lost = None;
            self.endpoints = Endpoints::default();
        }
        self.last_error = None;
    }

    /// Returns the time at which the peer is forgotten, unless it is a seed or a member.
    pub(crate) fn forgotten_at(&self, config: &PeersConfig) -> Option<Duration> {
        let idle = self.link.is_none() && self.dial.is_none();
        idle.then(|| self.unlinked_since.saturating_add(config.forget_after))
    }
}

/// The endpoints of one peer, best first.
#[derive(Debug, Default)]
pub(crate) struct Endpoints {
    verified: Vec<Endpoint>,
    reported: Vec<Endpoint>,
}

impl Endpoints {
    /// Adds an endpoint that the peer advertised or that was dialled successfully.
    pub(crate) fn add_verified(&mut self, endpoint: Endpoint) {
        self.remove(&endpoint);
        self.verified.insert(0, endpoint);
        self.verified.truncate(VERIFIED_MAX);
    }

    /// Adds an endpoint that another node reported. Returns whether it is new.
    pub(crate) fn add_reported(&mut self, endpoint: Endpoint) -> bool {
        if self.iter().any(|known| *known == endpoint) {
            return false;
        }
        if self.reported.len() == REPORTED_MAX {
            self.reported.remove(0);
        }
        self.reported.push(endpoint);
        true
    }

    pub(crate) fn remove(&mut self, endpoint: &Endpoint) {
        self.verified.retain(|known| known != endpoint);
        self.reported.retain(|known| known != endpoint);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Endpoint> {
        self.verified.iter().chain(&self.reported)
    }
}
