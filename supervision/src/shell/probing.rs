//! Health probes of children.

use std::{future::Future, pin::pin, sync::Arc, time::Duration};

use ractor::{ActorCell, ActorId, ActorStatus};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use tokio_util::task::AbortOnDrop;

use super::{Request, Shell, stopping::Stopping};
use crate::{
    EventKind, Probe,
    engine::ChildId,
    spec::{Answer, Ping, Start},
};

/// An incarnation that did not answer in time. It was killed, but may not have ended yet.
#[derive(Clone, Copy)]
pub(super) struct Unresponsive {
    /// The time of the detection, in the engine's time.
    pub(super) since: Duration,
    /// The time for which it had not answered.
    pub(super) within: Duration,
}

impl Shell {
    /// Starts to probe the new incarnation of a child, if its declaration has a probe.
    pub(super) fn start_probing(&mut self, child: ChildId) {
        let member = self.members.get_mut(&child).expect("a started child is a known child");
        let (spec, actor) = (&member.spec, member.actor.clone());
        let (Some(probe), Some(actor)) = (spec.probe, actor) else { return };
        let ping = match (&spec.ping, &spec.start) {
            (Some(ping), _) => ping.clone(),
            (None, Start::Supervisor(_)) => supervisor_ping(),
            (None, Start::Actor(_)) => panic!("a declaration without a ping is refused"),
        };
        let myself = self.myself.clone();
        let task = self.tasks.spawn(async move {
            until_unresponsive(probe, &actor, || ping(actor.clone())).await;
            // A stopping supervisor refuses the message. It stops its children anyway.
            let _ = myself.send_message(Request::Unresponsive(child, actor.get_id()));
        });
        member.probing = Some(AbortOnDrop::new(task));
    }

    /// Kills an incarnation that did not answer in time.
    pub(super) fn unresponsive(&mut self, child: ChildId, actor: ActorId) {
        // It may have ended in the meantime. If it is being stopped, it is killed after its stop
        // timeout.
        if self.incarnations.get(&actor) != Some(&child) {
            return;
        }
        let since = self.now();
        let member = self.members.get_mut(&child).expect("an incarnation belongs to a known child");
        let (Some(probe), Some(actor), None) =
            (member.spec.probe, &member.actor, &member.operation)
        else {
            return;
        };
        let within = probe.within;
        Stopping::of(&member.spec).kill(actor);
        member.unresponsive = Some(Unresponsive { since, within });
        let name = &member.spec.name;
        tracing::warn!(supervisor = %self.ancestors.path, child = %name, "killed child: no answer for {within:?}");
        self.emit(Some(child), || EventKind::Unresponsive { within });
    }
}

/// Probes an actor repeatedly, and returns when it did not answer in time.
async fn until_unresponsive(probe: Probe, actor: &ActorCell, ask: impl Fn() -> Answer) {
    loop {
        tokio::time::sleep(probe.every).await;
        // A stopping actor does not process messages any more. Its `post_stop` must not be
        // interrupted.
        if !answers_within(probe.within, ask()).await && actor.get_status() < ActorStatus::Draining
        {
            return;
        }
    }
}

/// The maximum delay of a timer on a machine that is only busy.
const TIMER_DELAY: Duration = Duration::from_millis(100);

/// Returns whether the answer arrives in time.
///
/// The timeout is divided into four parts. A part whose timer fires much too late does not count.
/// In that case the whole process did not run, because it was stopped, swapped out or starved. Its
/// children should not be killed for that.
async fn answers_within(within: Duration, answer: impl Future<Output = ()>) -> bool {
    let mut answer = pin!(answer);
    let (mut part, mut due) = (1, Instant::now());
    while part <= 4 {
        due += within / 4;
        if timeout_at(due, answer.as_mut()).await.is_ok() {
            return true;
        }
        if due.elapsed() > TIMER_DELAY.max(within / 4) {
            due = Instant::now();
        } else {
            part += 1;
        }
    }
    false
}

/// Returns the ping of a supervisor. A supervisor never waits for a child, so it always answers
/// soon.
fn supervisor_ping() -> Ping {
    Arc::new(|actor| {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            if actor.send_message(Request::Ping(reply)).is_ok() {
                let _ = answer.await;
            }
        })
    })
}
