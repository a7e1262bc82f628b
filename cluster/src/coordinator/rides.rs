//! The rider's lanes on the links that are up.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::Backoff;

use super::link::Link;
use crate::context::NodeContext;
use crate::greeting::{self, DialError};
use crate::protocol::{Endpoint, Held, Hello, Lane, LinkId, NodeId, PeersConfig, Refusal};
use crate::rider::{Ride, Rider, RiderError};
use crate::task::spawn_owned_on;
use crate::transport::{ByteStream, Meter, Transport};

/// The rider's lanes on the links that are up. A ride ends when its link is removed.
pub(super) struct Rides {
    rider: Option<Arc<dyn Rider>>,
    links: BTreeMap<LinkId, LinkRide>,
}

struct LinkRide {
    peer: NodeId,
    dialled_by_us: bool,
    meter: Meter,
    /// On the node that dialled the link: the task that opens the lane again and again. On the
    /// other: the current ride.
    task: Option<AbortOnDropHandle<()>>,
}

/// The error of a ride that panicked.
#[derive(Debug, Error)]
#[error("the rider panicked")]
struct Panicked;

impl Rides {
    pub(super) fn new(rider: Option<Arc<dyn Rider>>) -> Self {
        Self { rider, links: BTreeMap::new() }
    }

    /// Starts to ride on a new link.
    pub(super) fn link_up(
        &mut self,
        up: &mut Link,
        context: &Arc<NodeContext>,
        transport: &Arc<dyn Transport>,
    ) {
        let Some(rider) = &self.rider else { return };
        let (link, peer, meter) = (up.id, up.peer.id.clone(), up.lane_checks.meter(Lane::Rider));
        let dialled_by_us = up.dialled.is_some();
        let task = up.dialled.clone().map(|endpoint| {
            let dialler = Dialler {
                link,
                peer: peer.clone(),
                endpoint,
                meter: meter.clone(),
                rider: rider.clone(),
                context: context.clone(),
                transport: transport.clone(),
            };
            spawn_owned_on(&context.runtimes.application, dialler.run())
        });
        self.links.insert(link, LinkRide { peer, dialled_by_us, meter, task });
    }

    /// Decides whether to accept a rider's lane. The link must be up with the same incarnation of
    /// the peer, and the peer must have dialled it.
    pub(super) fn judge(&self, hello: &Hello) -> Result<(), Refusal> {
        if self.rider.is_none() {
            return Err(Refusal::NoRider);
        }
        match self.links.get(&hello.link) {
            Some(ride) if !ride.dialled_by_us && ride.peer == hello.node => Ok(()),
            _ => Err(Refusal::UnknownLink),
        }
    }

    /// Starts a ride on a lane that was accepted. It replaces an earlier ride, whose connection the
    /// peer has lost.
    pub(super) fn opened(
        &mut self,
        link: LinkId,
        stream: Box<dyn ByteStream>,
        context: &Arc<NodeContext>,
    ) {
        let (Some(rider), Some(state)) = (&self.rider, self.links.get_mut(&link)) else { return };
        let stream = state.meter.measure(stream);
        let ride = Ride { stream, peer: state.peer.clone(), link, dialled_by_us: false };
        let application = &context.runtimes.application;
        let (rider, context) = (rider.clone(), context.clone());
        state.task =
            Some(spawn_owned_on(
                application,
                async move { run_ride(&*rider, ride, &context).await },
            ));
    }

    pub(super) fn link_down(&mut self, link: LinkId) {
        self.links.remove(&link);
    }
}

/// Opens the rider's lane, and opens it again after each ride.
///
/// Nodes do not announce whether they have a rider, so dialling is the only way to find out.
struct Dialler {
    link: LinkId,
    peer: NodeId,
    endpoint: Endpoint,
    meter: Meter,
    rider: Arc<dyn Rider>,
    context: Arc<NodeContext>,
    transport: Arc<dyn Transport>,
}

impl Dialler {
    /// Runs until the peer reports that it has no rider.
    async fn run(self) {
        let config = &self.context.config.peers;
        let mut failures = 0;
        loop {
            let since = Instant::now();
            match self.dial().await {
                Ok(stream) => {
                    let (peer, link) = (self.peer.clone(), self.link);
                    let ride = Ride { stream, peer, link, dialled_by_us: true };
                    run_ride(&*self.rider, ride, &self.context).await;
                }
                Err(DialError::Refused { refusal: Refusal::NoRider, .. }) => {
                    tracing::debug!(target: "umbel", peer = %self.peer, "the peer has no rider");
                    return;
                }
                Err(why) => self.context.refusals.note("rider", &format!("{}: {why}", self.peer)),
            }
            // As with links, a ride that ends early counts as a failure.
            failures = if since.elapsed() >= config.backoff_max { 1 } else { failures + 1 };
            tokio::time::sleep(wait(config, failures, self.context.system.random())).await;
        }
    }

    async fn dial(&self) -> Result<Box<dyn ByteStream>, DialError> {
        let admitted = greeting::dial_lane(
            &*self.transport,
            &self.context,
            Lane::Rider,
            self.link,
            &self.endpoint,
            &self.peer,
            &Held::default(),
        )
        .await?;
        Ok(self.meter.measure(admitted.stream))
    }
}

/// Returns the wait after `failures` in a row: a random time below a limit that doubles each time.
fn wait(config: &PeersConfig, failures: u32, draw: u64) -> Duration {
    let ceiling = Backoff::exponential(config.backoff_min, config.backoff_max).ceiling(failures);
    let nanos = u64::try_from(ceiling.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(draw % nanos.max(1))
}

/// Runs one ride, and logs its end.
async fn run_ride(rider: &dyn Rider, ride: Ride, context: &NodeContext) {
    let peer = ride.peer.clone();
    tracing::debug!(target: "umbel", %peer, link = %ride.link, "ride started");
    // Call `ride` inside the future to catch its panics too: it may do all its work before it
    // returns.
    let riding = AssertUnwindSafe(async { rider.ride(ride).await });
    let end = riding.catch_unwind().await.unwrap_or_else(|_| Err(RiderError::new(Panicked)));
    match end {
        Ok(()) => tracing::debug!(target: "umbel", %peer, "ride ended"),
        Err(why) => context.refusals.note("rider", &format!("{peer}: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_stay_below_a_limit_that_doubles_up_to_the_maximum() {
        let config = PeersConfig::default();
        for (failures, ceiling) in [(1, 100), (2, 200), (4, 800), (9, 5000), (u32::MAX, 5000)] {
            let ceiling = Duration::from_millis(ceiling);
            let longest = (0..64).map(|bit| wait(&config, failures, u64::MAX >> bit)).max();
            assert!(longest < Some(ceiling));
            assert_eq!(
                wait(&config, failures, ceiling.as_nanos() as u64 - 1),
                ceiling - Duration::from_nanos(1)
            );
        }
    }
}
