//! Topics that nodes subscribe to, the message definition that each node expects, and whether its
//! subscribers make publishers wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_protocol::{
    Bounded, Control, Interest, InterestInput, InterestView, NodeId, Replica, ReplicaError,
    ReplicaInput, ReplicaLimits, ReplicaMessage, ReplicaOutput, Topic,
};

use super::{NodeContext, POLL_INTERVAL};
use crate::lane::ControlMessage;
use crate::topics::Pace;

/// The topics that nodes subscribe to, with the fingerprint of the messages that each node expects.
pub(super) struct Interests {
    interest: Interest,
    /// Sent only to peers with protocol version 2 or later. **Invariant:** this node has exactly
    /// one entry for each topic that it subscribes to.
    schemas: Replica<Topic, u32>,
    /// The topics with subscribers that make publishers wait. **Invariant:** the entries of this node
    /// are the keys of `waiting_here`.
    waiting: Replica<Topic, ()>,
    waiting_here: BTreeMap<Topic, u64>,
    /// The linked peers that report such topics. Earlier releases do not.
    reporting: BTreeSet<NodeId>,
}

/// The other nodes that subscribe to a topic.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    /// Nodes that can decode the publisher's messages, as far as this node knows.
    pub(crate) compatible: Vec<NodeId>,
    /// Nodes that expect another definition of the message.
    pub(crate) incompatible: Vec<NodeId>,
}

/// The outputs of the replicas, in the order in which they are sent. So a peer knows all about a
/// subscription when it learns of it.
#[derive(Default)]
struct Outputs {
    waiting: Vec<ReplicaOutput<Topic, ()>>,
    schemas: Vec<ReplicaOutput<Topic, u32>>,
    interest: Vec<ReplicaOutput<Topic, ()>>,
}

impl Interests {
    pub(super) fn new(me: NodeId, limits: ReplicaLimits) -> Self {
        Self {
            schemas: Replica::new(me.clone(), limits.clone()),
            waiting: Replica::new(me.clone(), limits.clone()),
            waiting_here: BTreeMap::new(),
            reporting: BTreeSet::new(),
            interest: Interest::new(me, limits),
        }
    }

    fn subscribe(
        &mut self,
        topic: Topic,
        schema: u32,
        pace: Pace,
    ) -> Result<Outputs, ReplicaError> {
        // All replicas have the same limits, and none has more topics than `schemas`. So the others
        // accept the input if that one does.
        let put = ReplicaInput::Put { key: topic.clone(), value: schema };
        let mut outputs = Outputs { schemas: self.schemas.step(put)?, ..Outputs::default() };
        if pace == Pace::Waits {
            outputs.waiting =
                self.waiting.step(ReplicaInput::Put { key: topic.clone(), value: () })?;
            *self.waiting_here.entry(topic.clone()).or_default() += 1;
        }
        outputs.interest = self.interest.step(InterestInput::Subscribe { topic })?;
        Ok(outputs)
    }

    fn unsubscribe(&mut self, topic: Topic, pace: Pace) -> Result<Outputs, ReplicaError> {
        let interest = self.interest.step(InterestInput::Unsubscribe { topic: topic.clone() })?;
        let mut outputs = Outputs { interest, ..Outputs::default() };
        if let Some(count) = self.waiting_here.get_mut(&topic).filter(|_| pace == Pace::Waits) {
            *count -= 1;
            if *count == 0 {
                self.waiting_here.remove(&topic);
                outputs.waiting = self.waiting.step(ReplicaInput::Remove { key: topic.clone() })?;
            }
        }
        if self.interest.subscribers_here(topic.as_str()) == 0 {
            outputs.schemas = self.schemas.step(ReplicaInput::Remove { key: topic })?;
        }
        Ok(outputs)
    }

    /// Applies a change of links to all replicas, and any other input to the subscriptions.
    fn step(&mut self, input: InterestInput) -> Result<Outputs, ReplicaError> {
        if let InterestInput::PeerDown { peer } = &input {
            self.reporting.remove(peer);
        }
        Ok(Outputs {
            waiting: follow_links(&mut self.waiting, &input)?,
            schemas: follow_links(&mut self.schemas, &input)?,
            interest: self.interest.step(input)?,
        })
    }
}

/// Applies `input` to a replica if it is a change of links.
fn follow_links<V: Clone + PartialEq + Bounded>(
    replica: &mut Replica<Topic, V>,
    input: &InterestInput,
) -> Result<Vec<ReplicaOutput<Topic, V>>, ReplicaError> {
    replica.step(match input {
        InterestInput::PeerUp { peer } => ReplicaInput::PeerUp { peer: peer.clone() },
        InterestInput::PeerDown { peer } => ReplicaInput::PeerDown { peer: peer.clone() },
        InterestInput::Room { peer } => ReplicaInput::Room { peer: peer.clone() },
        InterestInput::Renewed { me } => ReplicaInput::Renewed { me: me.clone() },
        _ => return Ok(Vec::new()),
    })
}

impl NodeContext {
    /// Returns the other nodes that subscribe to a topic. `schema` is the fingerprint of the
    /// publisher's messages.
    pub(crate) fn subscribers(&self, topic: &Topic, schema: u32) -> Subscribers {
        let interests = self.interests.lock();
        let takes = |node: &NodeId| {
            interests.schemas.get(node, topic).is_none_or(|expected| *expected == schema)
        };
        let nodes = interests.interest.interested(topic.as_str()).cloned();
        let (compatible, incompatible) = nodes.partition(takes);
        Subscribers { compatible, incompatible }
    }

    /// Returns whether another node's subscribers of a topic make publishers wait, or `None` if the
    /// node does not report that.
    pub(crate) fn pace(&self, node: &NodeId, topic: &Topic) -> Option<Pace> {
        let interests = self.interests.lock();
        let pace = interests.waiting.get(node, topic).map_or(Pace::Drops, |()| Pace::Waits);
        interests.reporting.contains(node).then_some(pace)
    }

    /// Adds a subscriber of this node to a topic. Returns whether it is the first one.
    pub(crate) fn subscribe(
        &self,
        topic: Topic,
        schema: u32,
        pace: Pace,
    ) -> Result<bool, ReplicaError> {
        let mut interests = self.interests.lock();
        let is_first = interests.interest.subscribers_here(topic.as_str()) == 0;
        let outputs = interests.subscribe(topic, schema, pace)?;
        self.publish_interests(outputs);
        Ok(is_first)
    }

    /// Removes a subscriber of this node from a topic.
    pub(crate) fn unsubscribe(&self, topic: Topic, pace: Pace) {
        let mut interests = self.interests.lock();
        // Removing an entry cannot exceed a limit.
        if let Ok(outputs) = interests.unsubscribe(topic, pace) {
            self.publish_interests(outputs);
        }
    }

    /// Applies an input to the subscriptions, as [`Self::registry`] does to the registry.
    pub(crate) fn interest(&self, input: InterestInput) -> Result<(), ReplicaError> {
        let mut interests = self.interests.lock();
        let outputs = interests.step(input)?;
        self.publish_interests(outputs);
        Ok(())
    }

    /// Applies the message fingerprints that a peer has sent.
    pub(crate) fn schemas_received(
        &self,
        from: NodeId,
        message: ReplicaMessage<Topic, u32>,
    ) -> Result<(), ReplicaError> {
        let mut interests = self.interests.lock();
        let schemas = interests.schemas.step(ReplicaInput::Received { from, message })?;
        self.publish_interests(Outputs { schemas, ..Outputs::default() });
        Ok(())
    }

    /// Applies a peer's report of the topics on which it makes publishers wait.
    pub(crate) fn waiting_received(
        &self,
        from: NodeId,
        message: ReplicaMessage<Topic, ()>,
    ) -> Result<(), ReplicaError> {
        let mut interests = self.interests.lock();
        interests.reporting.insert(from.clone());
        let waiting = interests.waiting.step(ReplicaInput::Received { from, message })?;
        self.publish_interests(Outputs { waiting, ..Outputs::default() });
        Ok(())
    }

    pub(crate) fn interest_view(&self) -> InterestView {
        self.interests.lock().interest.view()
    }

    /// Waits until `holds` returns `true`. It is called again whenever the subscriptions of other
    /// nodes change. Returns `false` if `deadline` expires first.
    pub(crate) async fn wait_for_interest(
        &self,
        deadline: Duration,
        holds: impl Fn() -> bool,
    ) -> bool {
        let mut changes = self.interests_changed.subscribe();
        let holding = async {
            while !holds() {
                // The sender lives in `self`.
                let _ = changes.changed().await;
            }
        };
        tokio::time::timeout(deadline, holding).await.is_ok()
    }

    /// Waits until every node that is linked now knows the subscriptions of this node. Nodes whose
    /// link goes down meanwhile are skipped. Returns `false` if `deadline` expires first.
    pub(crate) async fn wait_until_interest_is_known(&self, deadline: Duration) -> bool {
        let known = self.linked().into_iter().map(|peer| async move {
            while !self.interests.lock().interest.is_told(&peer) {
                if !self.is_linked(&peer) {
                    return;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // The peer answers the ping after it has handled everything that was sent before.
            let (token, answered) = self.pending_pings.expect(&peer);
            self.send(&peer, &ControlMessage::Core(Control::Ping { token }));
            if self.is_linked(&peer) {
                answered.await;
            }
        });
        let known = futures_util::future::join_all(known);
        tokio::time::timeout(deadline, known).await.is_ok()
    }

    /// Sends the outputs to peers. The caller holds the lock, so that each lane carries them in
    /// order.
    fn publish_interests(&self, Outputs { waiting, schemas, interest }: Outputs) {
        self.carry_out(waiting, ControlMessage::Waiting, |_| {});
        self.carry_out(schemas, ControlMessage::Schemas, |_| {});
        let control = |message| ControlMessage::Core(Control::Interest(message));
        let changed = interest.iter().any(|output| matches!(output, ReplicaOutput::Event(_)));
        self.carry_out(interest, control, |_| {});
        if changed {
            self.interests_changed.send_replace(());
        }
    }
}
