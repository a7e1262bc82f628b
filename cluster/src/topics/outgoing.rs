//! A publication on its way to the other nodes.

use std::pin::pin;
use std::sync::Arc;

use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout};
use umbel_actors::wire::RouteError;

use super::audience::Counts;
use super::interests::Route;
use super::losses::Loss;
use super::stalls::{LOOK_INTERVAL, Patience};
use crate::context::NodeContext;
use crate::lane::{DataLane, Obstacle, Place, Tally, Target};
use crate::protocol::Topic as TopicName;

/// An encoded publication.
pub(super) struct Outgoing<'a> {
    pub(super) context: &'a NodeContext,
    pub(super) topic: &'a TopicName,
    pub(super) schema: u32,
    pub(super) position: Position,
    pub(super) payload: Arc<Vec<u8>>,
    pub(super) is_hurried: bool,
}

/// The part of a [`Place`] that is the same for all receivers.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub(super) series: u32,
    pub(super) number: u64,
}

/// A publication for one node. If it is dropped before it was sent, it counts as skipped.
pub(super) struct Parcel<'a> {
    publication: &'a Outgoing<'a>,
    route: Arc<Route>,
    counts: Counts,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    NoRoom,
    Sent,
    /// The link is down, or the publication is too large for the node.
    Refused,
}

impl<'a> Parcel<'a> {
    pub(super) fn new(publication: &'a Outgoing<'a>, route: Arc<Route>, counts: Counts) -> Self {
        Self { publication, route, counts, state: State::NoRoom }
    }

    /// Sends the publication if the node has room for it.
    pub(super) fn try_send(&mut self) -> Result<(), RouteError> {
        let Outgoing { topic, schema, payload, .. } = self.publication;
        let Position { series, number } = self.publication.position;
        let tally = Tally { is_hurried: self.publication.is_hurried, ..self.counts.tally };
        let place = Place { series, number, skipped: self.counts.skipped, tally };
        self.record(self.route.lane.try_publish(topic.as_str(), *schema, place, payload))
    }

    /// Waits for room after [`Self::try_send`] has failed, unless the node is stuck. Returns whether
    /// the publication was sent.
    pub(super) async fn send_later(mut self, mut why: RouteError) -> bool {
        // A loop that publishes must let the lane's task run, or a skipped node would never recover.
        consume_budget().await;
        let target = Target::Topic(self.publication.topic.as_str().into());
        loop {
            let sent = match why {
                RouteError::Full => {
                    let room = self.unless_stuck(self.route.lane.wait_for_room(&target), |it| {
                        it.obstacle(&target)
                    });
                    room.await.map(|()| self.try_send())
                }
                RouteError::Waits(sending) => {
                    let sent = self.unless_stuck(sending, |lane| Some(lane.bulk_obstacle()));
                    sent.await.map(|sent| self.record(sent))
                }
                _ => None,
            };
            match sent {
                Some(Err(again)) => why = again,
                Some(Ok(())) => return true,
                None => return false,
            }
        }
    }

    /// Awaits `future`. Returns `None` as soon as the node counts as stuck.
    async fn unless_stuck<F: Future>(
        &self,
        future: F,
        obstacle: impl Fn(&DataLane) -> Option<Obstacle>,
    ) -> Option<F::Output> {
        let mut future = pin!(future);
        loop {
            let obstacle = obstacle(&self.route.lane).filter(|_| !self.route.lane.is_closed());
            if obstacle.is_some_and(|obstacle| self.is_stuck(obstacle)) {
                return None;
            }
            if let Ok(output) = timeout(LOOK_INTERVAL, &mut future).await {
                return Some(output);
            }
        }
    }

    fn is_stuck(&self, obstacle: Obstacle) -> bool {
        let Outgoing { context, topic, .. } = self.publication;
        let stall = self.route.peer.stalls.lock().observe(obstacle, Instant::now());
        let patience = Patience::new(context.config.peers.ping_interval);
        stall.exceeds(patience, context.interests.pace(&self.route.peer.id.name, topic))
    }

    fn record(&mut self, sent: Result<(), RouteError>) -> Result<(), RouteError> {
        self.state = match sent {
            Ok(()) => State::Sent,
            Err(RouteError::Full | RouteError::Waits(_)) => State::NoRoom,
            Err(_) => State::Refused,
        };
        sent
    }
}

impl Drop for Parcel<'_> {
    fn drop(&mut self) {
        let Outgoing { context, topic, .. } = self.publication;
        let node = &self.route.peer.id.name;
        if self.state != State::Sent {
            self.counts.skipped += 1;
            context.interests.give_back(node, topic, self.counts);
        }
        if self.state == State::NoRoom {
            context.losses.note(topic.as_str(), node.as_str(), Loss::Skipped);
        }
    }
}
