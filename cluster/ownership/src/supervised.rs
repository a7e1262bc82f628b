//! An owned actor under a supervisor of its own.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::owned::Grant;
use umbel_actors::supervision::{EventKind, EventStream, Observed};
use umbel_actors::{
    Address, Backoff, ChildSpec, RemoteMessage, Restart, Strategy, Supervisor, SupervisorRef,
    System,
};

/// The restarts on one node: at most three within five seconds.
const INTENSITY: (u32, Duration) = (3, Duration::from_secs(5));

const BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(20), Duration::from_millis(500));

/// Time for the hook `stopped` of an actor that has not emptied its mailbox by its deadline.
pub(crate) const STOP_TIME_MIN: Duration = Duration::from_secs(1);

/// A running actor that other nodes can reach. Dropping it kills the actor.
pub(crate) struct Supervised<M: RemoteMessage> {
    pub(crate) address: Address<M>,
    pub(crate) id: u64,
    supervisor: SupervisorRef,
    restart: Restart,
}

/// Makes a local actor reachable for other nodes. Returns its id.
pub(crate) fn export<M: RemoteMessage>(system: &System, address: &Address<M>) -> u64 {
    let actor = address.deliver().expect("the actor is local");
    system.export(actor.clone());
    actor.id()
}

impl<M: RemoteMessage> Supervised<M> {
    /// Starts an actor that runs only while `grant` is valid. Also returns its supervisor's events.
    pub(crate) async fn start(
        system: &System,
        child: ChildSpec<Address<M>>,
        restart: Restart,
        grant: Arc<Grant>,
    ) -> Result<(Self, EventStream), String> {
        let address = child.handle().clone();
        address.bind(grant);
        let supervisor = Supervisor::new("owned", Strategy::OneForOne)
            .intensity(INTENSITY.0, INTENSITY.1)
            .events_kept(8)
            .child(child.restart(restart).backoff(BACKOFF));
        let events = supervisor.events();
        let supervisor = system.supervise(supervisor).await.map_err(|why| format!("{why:?}"))?;
        Ok((Self { id: export(system, &address), address, supervisor, restart }, events))
    }

    /// Waits until this node does not restart the actor any more. Returns the reason of a failure.
    pub(crate) async fn ended(&self, mut events: EventStream) -> Result<(), String> {
        loop {
            let event = tokio::select! {
                biased;
                Some(observed) = events.next() => observed,
                () = self.supervisor.ended() => return Err("its supervisor has ended".to_owned()),
            };
            let Observed::Event(event) = event else { continue };
            match (event.what, self.restart) {
                (EventKind::Escalated { reason }, _) => return Err(reason),
                (_, Restart::Permanent) => {}
                (EventKind::Ended { exit }, _) if !exit.is_abnormal() => return Ok(()),
                (EventKind::Ended { exit }, Restart::Temporary) => return Err(exit.to_string()),
                _ => {}
            }
        }
    }

    /// Drains and stops the actor. Returns `false` if it was killed at the deadline.
    pub(crate) async fn stop(&self, deadline: Instant) -> bool {
        let within = deadline.saturating_duration_since(Instant::now());
        self.supervisor.stop_within(within).await.is_clean()
    }
}

impl<M: RemoteMessage> Drop for Supervised<M> {
    fn drop(&mut self) {
        self.supervisor.cell().kill();
    }
}
