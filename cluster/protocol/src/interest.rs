//! The topics to which each node subscribes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{NodeId, Replica, ReplicaError, ReplicaEvent, ReplicaEventKind, ReplicaInput};
use crate::{ReplicaLimits, ReplicaMessage, ReplicaOutput, Text};

/// The name of a topic, of at most 255 bytes.
pub type Topic = Text<255>;

/// A message between nodes about the topics that they subscribe to.
pub type InterestMessage = ReplicaMessage<Topic, ()>;

/// An action for the caller of [`Interest::step`]. Carry out all actions in the given order.
pub type InterestOutput = ReplicaOutput<Topic, ()>;

/// Tracks which nodes have subscribers for each topic, so that a published message is sent once to
/// each of those nodes, and to no others. A node informs its peers only when its first subscriber
/// of a topic comes, and when the last one goes.
///
/// ```
/// use umbel_protocol::{Incarnation, Interest, InterestInput, NodeId, ReplicaLimits};
///
/// let me = NodeId { name: "a".parse()?, incarnation: Incarnation(1) };
/// let mut interest = Interest::new(me, ReplicaLimits::default());
/// let subscribe = InterestInput::Subscribe { topic: "prices".try_into()? };
/// assert!(!interest.step(subscribe.clone())?.is_empty(), "the first is reported to peers");
/// assert!(interest.step(subscribe)?.is_empty(), "the second is not");
/// assert_eq!(interest.subscribers_here("prices"), 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Interest {
    replica: Replica<Topic, ()>,
    /// Number of subscribers of each topic on this node.
    here: BTreeMap<Topic, u64>,
    /// The peers with subscribers of each topic. **Invariant:** contains exactly the entries of
    /// peers in `replica`.
    elsewhere: BTreeMap<Topic, BTreeSet<NodeId>>,
}

/// An event to pass to [`Interest::step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InterestInput {
    /// A subscriber of the topic was added on this node.
    Subscribe {
        /// The topic.
        topic: Topic,
    },
    /// A subscriber of the topic was removed from this node.
    Unsubscribe {
        /// The topic.
        topic: Topic,
    },
    /// A peer is up: see [`PeersOutput::PeerUp`](crate::PeersOutput::PeerUp).
    PeerUp {
        /// The peer.
        peer: NodeId,
    },
    /// A peer is down: see [`PeersOutput::PeerDown`](crate::PeersOutput::PeerDown). Its
    /// subscriptions are removed.
    PeerDown {
        /// The peer.
        peer: NodeId,
    },
    /// There is room for more messages to a peer: see
    /// [`ReplicaInput::Room`](crate::ReplicaInput::Room).
    Room {
        /// The peer.
        peer: NodeId,
    },
    /// A [`Control::Interest`](crate::Control::Interest) has arrived.
    Received {
        /// The peer at the other end of the link, as authenticated by the link.
        from: NodeId,
        /// The message.
        message: InterestMessage,
    },
    /// This node has a new incarnation: see [`PeersOutput::Renewed`](crate::PeersOutput::Renewed).
    Renewed {
        /// The name and new incarnation of this node.
        me: NodeId,
    },
}

impl Interest {
    /// Creates an instance without topics. `limits.entries_max` limits the number of topics that
    /// each node may subscribe to.
    #[must_use]
    pub fn new(me: NodeId, limits: ReplicaLimits) -> Self {
        let (here, elsewhere) = (BTreeMap::new(), BTreeMap::new());
        Self { replica: Replica::new(me, limits), here, elsewhere }
    }

    /// Processes an input and returns the actions to take.
    ///
    /// # Errors
    /// [`ReplicaError`]; each variant describes how to handle it. The state does not change.
    pub fn step(&mut self, input: InterestInput) -> Result<Vec<InterestOutput>, ReplicaError> {
        match input {
            InterestInput::Subscribe { topic } => self.subscribe(topic),
            InterestInput::Unsubscribe { topic } => self.unsubscribe(topic),
            InterestInput::PeerUp { peer } => self.replicate(ReplicaInput::PeerUp { peer }),
            InterestInput::PeerDown { peer } => self.replicate(ReplicaInput::PeerDown { peer }),
            InterestInput::Room { peer } => self.replicate(ReplicaInput::Room { peer }),
            InterestInput::Received { from, message } => {
                self.replicate(ReplicaInput::Received { from, message })
            }
            // The index of topics does not contain this node, so only the replica changes.
            InterestInput::Renewed { me } => {
                self.replica.step(ReplicaInput::Renewed { me })?;
                Ok(Vec::new())
            }
        }
    }

    /// Returns the peers with subscribers of `topic`, in order. Does not include this node.
    pub fn interested(&self, topic: &str) -> impl Iterator<Item = &NodeId> {
        self.elsewhere.get(topic).into_iter().flatten()
    }

    /// Returns whether `peer` is up and all topics of this node were sent to it.
    #[must_use]
    pub fn is_told(&self, peer: &NodeId) -> bool {
        self.replica.is_told(peer)
    }

    /// Returns the number of subscribers of `topic` on this node.
    #[must_use]
    pub fn subscribers_here(&self, topic: &str) -> u64 {
        self.here.get(topic).copied().unwrap_or(0)
    }

    /// Returns a snapshot of all topics that have subscribers, in order.
    #[must_use]
    pub fn view(&self) -> InterestView {
        let names: BTreeSet<&Topic> = self.here.keys().chain(self.elsewhere.keys()).collect();
        let view = |topic: &Topic| TopicView {
            topic: topic.clone(),
            subscribers_here: self.subscribers_here(topic.as_str()),
            interested: self.interested(topic.as_str()).cloned().collect(),
        };
        InterestView { topics: names.into_iter().map(view).collect() }
    }

    fn subscribe(&mut self, topic: Topic) -> Result<Vec<InterestOutput>, ReplicaError> {
        let outputs = self.replicate(ReplicaInput::Put { key: topic.clone(), value: () })?;
        *self.here.entry(topic).or_default() += 1;
        Ok(outputs)
    }

    fn unsubscribe(&mut self, topic: Topic) -> Result<Vec<InterestOutput>, ReplicaError> {
        match self.here.get_mut(&topic) {
            Some(count) if *count > 1 => {
                *count -= 1;
                Ok(Vec::new())
            }
            Some(_) => {
                self.here.remove(&topic);
                self.replicate(ReplicaInput::Remove { key: topic })
            }
            None => Ok(Vec::new()),
        }
    }

    fn replicate(
        &mut self,
        input: ReplicaInput<Topic, ()>,
    ) -> Result<Vec<InterestOutput>, ReplicaError> {
        let outputs = self.replica.step(input)?;
        for output in &outputs {
            if let ReplicaOutput::Event(event) = output
                && event.origin != *self.replica.me()
            {
                self.index(event);
            }
        }
        Ok(outputs)
    }

    fn index(&mut self, ReplicaEvent { origin, key, kind }: &ReplicaEvent<Topic, ()>) {
        match kind {
            ReplicaEventKind::Added { .. } => {
                self.elsewhere.entry(key.clone()).or_default().insert(origin.clone());
            }
            ReplicaEventKind::Changed { .. } => {}
            ReplicaEventKind::Removed { .. } => {
                if let Some(nodes) = self.elsewhere.get_mut(key) {
                    nodes.remove(origin);
                    if nodes.is_empty() {
                        self.elsewhere.remove(key);
                    }
                }
            }
        }
    }
}

/// A snapshot of all topics that one node knows, for the command line, the dashboard and metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InterestView {
    /// The topics, in order.
    pub topics: Vec<TopicView>,
}

/// A topic in an [`InterestView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicView {
    /// The topic.
    pub topic: Topic,
    /// Number of subscribers on this node.
    pub subscribers_here: u64,
    /// The peers with subscribers.
    pub interested: Vec<NodeId>,
}

#[cfg(test)]
mod tests;
