//! The subscriptions of this node and of its peers, behind one lock.
//!
//! **Invariant:** the work under that lock does not grow with the number of topics, and runs no code
//! of the user. The control thread takes the lock, and leaves longer work to [`upkeep`].

mod link;
mod upkeep;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use umbel_actors::__private::topic::LossCount;

use self::link::Link;
pub(super) use self::link::Route;
use super::Pace;
use super::announcer::{Announcement, OwnTopics};
use super::audience::{Audience, Counts};
use crate::lane::ControlSender;
use crate::peer::Peer;
use crate::protocol::{InterestView, NodeId, NodeName, ReplicaError, Topic, TopicView};

/// The number of topics or waiting tasks that are visited under the lock at once.
const STEP: usize = 1024;

/// The subscriptions of this node and of its peers.
pub(crate) struct Interests {
    state: Mutex<State>,
    /// Notified when a peer has confirmed subscriptions, or its link has ended.
    confirmed: Notify,
    /// Notified when there may be notices to send, or entries to remove.
    chores: Notify,
    /// The number of times that a link has ended, or a new peer has learned of older subscriptions.
    pub(super) interruptions: LossCount,
}

struct State {
    own: OwnTopics,
    audience: Audience,
    links: BTreeMap<NodeName, Link>,
    /// True if subscribers are still to learn of an interruption.
    is_interrupted: bool,
    /// The tasks that wait until all peers have confirmed a version, and those that wait for
    /// subscribers of a topic. Each has a number.
    until_known: BTreeMap<(u64, u64), oneshot::Sender<()>>,
    until_subscribed: BTreeMap<(Topic, u64), Arc<Notify>>,
    waits: u64,
}

/// The other nodes that subscribe to the topic of a publication.
#[derive(Default)]
pub(super) struct Receivers {
    pub(super) compatible: Vec<(Arc<Route>, Counts)>,
    /// Nodes that expect another definition of the message.
    pub(super) incompatible: Vec<NodeName>,
}

impl Interests {
    pub(crate) fn new(me: &NodeId, topics_max: usize) -> Self {
        // Fibonacci hashing puts the numbers of two processes far apart.
        let salt = (me.incarnation.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32;
        let state = Mutex::new(State {
            own: OwnTopics::new(salt, topics_max),
            audience: Audience::new(salt),
            links: BTreeMap::new(),
            is_interrupted: false,
            until_known: BTreeMap::new(),
            until_subscribed: BTreeMap::new(),
            waits: 0,
        });
        Self {
            state,
            confirmed: Notify::new(),
            chores: Notify::new(),
            interruptions: LossCount::default(),
        }
    }

    /// Adds a subscriber of this node to a topic. Returns the token of the node's subscription.
    pub(super) fn subscribe(
        &self,
        topic: &Topic,
        schema: u32,
        pace: Pace,
    ) -> Result<u32, ReplicaError> {
        let State { own, links, .. } = &mut *self.state.lock();
        let before = own.version;
        let added = own.add(topic, schema, pace)?;
        if own.version > before {
            for link in links.values_mut() {
                link.announce(own, topic, added);
            }
        }
        Ok(own.token(added))
    }

    pub(super) fn unsubscribe(&self, topic: &Topic, pace: Pace) {
        let State { own, links, .. } = &mut *self.state.lock();
        if let Some(added) = own.remove(topic, pace) {
            for link in links.values_mut() {
                link.announce(own, topic, added);
            }
        }
    }

    pub(crate) fn link_up(&self, peer: Arc<Peer>, control: ControlSender) {
        let Some(lane) = peer.data_lane() else { return };
        let State { own, audience, links, .. } = &mut *self.state.lock();
        let name = peer.id.name.clone();
        audience.link_up(&name);
        let link = Link::open(Route { peer, lane }, control, own);
        links.insert(name, link);
        self.chores.notify_one();
    }

    /// Records the end of a link. It is lost unless one of the nodes has said goodbye.
    pub(crate) fn link_down(&self, peer: &NodeId, is_lost: bool) {
        let mut state = self.state.lock();
        if !state.is_linked(peer) {
            return;
        }
        state.audience.link_down(&peer.name, is_lost, Instant::now());
        state.is_interrupted = true;
        let _link = state.links.remove(&peer.name);
        drop(state);
        self.confirmed.notify_one();
        self.chores.notify_one();
    }

    /// Handles the answer of a peer to a ping.
    pub(crate) fn ponged(&self, peer: &NodeId, token: u64) {
        let State { own, links, is_interrupted, .. } = &mut *self.state.lock();
        if let Some(link) = links.get_mut(&peer.name)
            && link.ponged(own, token)
        {
            *is_interrupted |=
                link.announcer.confirmed.is_complete && std::mem::take(&mut link.ends_interruption);
            self.confirmed.notify_one();
        }
    }

    /// Applies a peer's message about its subscriptions.
    pub(crate) fn received(
        &self,
        from: &NodeId,
        announcement: Announcement,
    ) -> Result<(), ReplicaError> {
        let mut state = self.state.lock();
        if !state.is_linked(from) {
            return Ok(());
        }
        for (topic, subscribed) in announcement.changes {
            state.audience.update(&from.name, &topic, subscribed)?;
            for (_, changed) in state.until_subscribed.range((topic.clone(), 0)..(topic, u64::MAX))
            {
                changed.notify_one();
            }
        }
        if announcement.completes {
            state.audience.complete(&from.name);
        }
        self.chores.notify_one();
        Ok(())
    }

    /// Counts a publication, and returns its receivers. First calls `encode`, if one of them takes `schema`.
    pub(super) fn address<E>(
        &self,
        topic: &Topic,
        schema: u32,
        encode: impl FnOnce() -> Result<(), E>,
    ) -> Result<Receivers, E> {
        let mut state = self.state.lock();
        if state.audience.nodes(topic, Some(schema)).next().is_some() {
            MutexGuard::unlocked(&mut state, encode)?;
        }
        let State { audience, links, .. } = &mut *state;
        let mut receivers = Receivers::default();
        audience.address(topic, schema, |node, counts| match counts {
            Some(counts) => receivers.compatible.push((links[node].route.clone(), counts)),
            None => {
                receivers.incompatible.push(node.clone());
                self.chores.notify_one();
            }
        });
        Ok(receivers)
    }

    /// Takes back counts that were not sent, so that a notice or the next publication reports them.
    pub(super) fn give_back(&self, node: &NodeName, topic: &Topic, counts: Counts) {
        self.state.lock().audience.give_back(node, topic, counts);
        self.chores.notify_one();
    }

    pub(super) fn subscribed_nodes(&self, topic: &Topic, schema: u32) -> Vec<NodeName> {
        self.state.lock().audience.nodes(topic, Some(schema)).cloned().collect()
    }

    pub(super) fn is_subscribed_here(&self, topic: &str) -> bool {
        self.state.lock().own.by_name.get(topic).is_some_and(|it| it.subscribers > 0)
    }

    pub(super) fn pace(&self, node: &NodeName, topic: &Topic) -> Pace {
        self.state.lock().audience.pace(node, topic)
    }

    /// Returns all topics with subscribers. They are read in steps, between which they can change.
    pub(crate) fn view(&self) -> InterestView {
        let (mut topics, mut from) = (Vec::new(), Bound::Unbounded);
        loop {
            let state = self.state.lock();
            let here = state.own.by_name.range::<Topic, _>((from.as_ref(), Bound::Unbounded));
            let mut names: BTreeSet<_> = here.take(STEP).map(|(topic, _)| topic.clone()).collect();
            names.extend(state.audience.topics(from.as_ref()).take(STEP).cloned());
            let step: Vec<_> =
                names.into_iter().take(STEP).map(|topic| state.view(topic)).collect();
            MutexGuard::unlock_fair(state);
            let Some(last) = step.last() else { return InterestView { topics } };
            from = Bound::Excluded(last.topic.clone());
            topics.extend(
                step.into_iter().filter(|it| it.subscribers_here > 0 || !it.interested.is_empty()),
            );
        }
    }
}

impl State {
    fn is_linked(&self, peer: &NodeId) -> bool {
        self.links.get(&peer.name).is_some_and(|link| link.route.peer.id == *peer)
    }

    fn view(&self, topic: Topic) -> TopicView {
        let subscribers_here = self.own.by_name.get(&topic).map_or(0, |it| it.subscribers);
        let interested = self
            .audience
            .nodes(&topic, None)
            .map(|it| self.links[it].route.peer.id.clone())
            .collect();
        TopicView { topic, subscribers_here, interested }
    }
}
