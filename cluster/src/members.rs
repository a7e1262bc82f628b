//! The members of the cluster, as users see them.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use parking_lot::Mutex;
use umbel_actors::{Overflow, Subscription, Topic};

use crate::context::NodeContext;
use crate::node::Node;
use crate::protocol::{MemberEvent, MemberState, NodeId, NodeName};

/// Maximum number of unread changes in a [`MemberWatch`]. When there are more, it returns the
/// current members instead.
const WATCH_CAPACITY: usize = 1024;

/// The current members, and a topic for their changes.
#[derive(Debug)]
pub(crate) struct Members {
    current: Mutex<BTreeMap<NodeName, MemberEvent>>,
    /// Changes are published under the lock of `current`. A subscriber that holds it misses none.
    pub(crate) topic: Topic<MemberChange>,
}

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberChange {
    /// A member has joined, or its state or profile has changed.
    Is(MemberEvent),
    /// This node was declared down and continues as this new incarnation.
    ///
    /// All its links were closed, and it discovers the members again. Actors that were registered
    /// here are registered again under the new incarnation. Addresses of them that other nodes hold
    /// stay invalid.
    Renewed(NodeId),
    /// Changes were dropped because too many were unread. These are the current members.
    Refreshed(Vec<MemberEvent>),
}

impl Members {
    pub(crate) fn new() -> Self {
        Self { current: Mutex::default(), topic: Topic::new("umbel.members") }
    }

    pub(crate) fn changed(&self, event: MemberEvent) {
        let mut current = self.current.lock();
        let name = &event.member.node.name;
        if !event.state.is_over() {
            current.insert(name.clone(), event.clone());
        } else if current.get(name).is_some_and(|known| known.member.node == event.member.node) {
            current.remove(name);
        }
        self.topic.publish(MemberChange::Is(event));
    }

    pub(crate) fn renew(&self, me: &NodeId) {
        let mut current = self.current.lock();
        current.clear();
        self.topic.publish(MemberChange::Renewed(me.clone()));
    }

    /// Returns the number of members that have not left and are not down.
    pub(crate) fn count(&self) -> usize {
        self.current.lock().len()
    }

    fn now(&self) -> Vec<MemberEvent> {
        self.current.lock().values().cloned().collect()
    }
}

impl Node {
    /// Returns the other members that have not left and are not down, ordered by name:
    /// [`MemberState::Alive`], suspected and joining ones. [`Node::peers`] also lists those that
    /// are down, for as long as they are remembered.
    ///
    /// A member stays [`MemberState::Joining`] for ever if neither it nor this node listens: see
    /// [`Node::members_out_of_reach`].
    #[must_use]
    pub fn members(&self) -> Vec<MemberEvent> {
        self.context().members.now()
    }

    /// Returns the members that can never be linked with this node, because neither side listens.
    ///
    /// Messages to their actors fail, and publications do not arrive in either direction. To fix
    /// that, start one of the two nodes with [`NodeBuilder::listen`](crate::NodeBuilder::listen).
    #[must_use]
    pub fn members_out_of_reach(&self) -> Vec<MemberEvent> {
        let mut members = self.members();
        members.retain(|event| self.context().is_out_of_reach(event));
        members
    }

    /// Returns a watch that reports the current members first, and then each change.
    ///
    /// ```no_run
    /// # async fn follow(node: umbel::Node) {
    /// use umbel::cluster::MemberChange;
    ///
    /// let mut members = node.watch_members();
    /// loop {
    ///     if let MemberChange::Is(event) = members.changed().await {
    ///         println!("{} is {:?}", event.member.node, event.state);
    ///     }
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn watch_members(&self) -> MemberWatch {
        let context = self.context().clone();
        let current = context.members.current.lock();
        let events = context.members.topic.subscribe_with(WATCH_CAPACITY, Overflow::DropOldest);
        let present = current.values().cloned().map(MemberChange::Is).collect();
        drop(current);
        MemberWatch { context, present, events, lost: 0 }
    }

    /// Returns this node's topic of membership changes. Subscribe to it, or forward it to an actor
    /// with [`Topic::forward`].
    #[must_use]
    pub fn members_topic(&self) -> &Topic<MemberChange> {
        &self.context().members.topic
    }

    /// Waits until at least `count` other members are alive and have been linked with this node.
    /// Returns `false` if `deadline` expires first.
    pub async fn wait_for_members(&self, count: usize, deadline: Duration) -> bool {
        let mut watch = self.watch_members();
        let alive = |event: &MemberEvent| event.state == MemberState::Alive;
        let enough = async {
            while self.members().iter().filter(|event| alive(event)).count() < count {
                watch.changed().await;
            }
        };
        tokio::time::timeout(deadline, enough).await.is_ok()
    }
}

/// Reports the members of the cluster and their changes, starting with the current members.
pub struct MemberWatch {
    context: Arc<NodeContext>,
    present: VecDeque<MemberChange>,
    events: Subscription<MemberChange>,
    lost: u64,
}

impl MemberWatch {
    /// Waits for the next change. Cancel safe: no change is lost.
    pub async fn changed(&mut self) -> MemberChange {
        if let Some(change) = self.present.pop_front() {
            return change;
        }
        let change = self.events.recv().await;
        if self.events.lost() > self.lost {
            let current = self.context.members.current.lock();
            // The current members are newer than everything in the queue.
            while self.events.try_recv().is_some() {}
            self.lost = self.events.lost();
            return MemberChange::Refreshed(current.values().cloned().collect());
        }
        change.expect("the topic is owned by `self.context` and never disconnects its subscribers")
    }

    /// Converts the watch into an endless stream of changes.
    pub fn into_stream(self) -> impl Stream<Item = MemberChange> + Send {
        futures_util::stream::unfold(self, async |mut watch| {
            let change = watch.changed().await;
            Some((change, watch))
        })
    }
}

impl fmt::Debug for MemberWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberWatch").field("lost", &self.lost).finish_non_exhaustive()
    }
}
