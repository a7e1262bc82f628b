use std::{
    future::{Future, poll_fn},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use ractor::{ActorCell, ActorRef, SpawnErr};
use tokio::sync::{mpsc, watch};

use super::{Ancestors, Request, hooks, member::Member};
use crate::{
    EventKind, Shutdown, StartError,
    contained::{Contained, discard, panic_text},
    engine::ChildId,
    spec::{Start, Starting},
};

/// The result of an operation on a child.
pub(super) struct Report {
    pub(super) child: ChildId,
    pub(super) outcome: Outcome,
}

pub(super) enum Outcome {
    Started(Result<ActorCell, Contained<SpawnErr>>),
    /// A start was cancelled before it completed. Nothing of it is running.
    Cancelled,
    Stopped {
        killed: bool,
    },
}

/// Sends a report to the supervisor and wakes it. A supervisor in its `post_stop` does not process
/// messages, but receives the reports directly.
pub(super) fn report(
    reporter: &mpsc::UnboundedSender<Report>,
    myself: &ActorRef<Request>,
    child: ChildId,
    outcome: Outcome,
) {
    if reporter.send(Report { child, outcome }).is_ok() {
        let _ = myself.send_message(Request::Report);
    }
}

/// The time after which a delayed start is reported. It equals OTP's default shutdown timeout,
/// within which an actor should have released everything.
const LINGERING_AFTER: Duration = Duration::from_secs(5);

/// A start in progress.
pub(super) struct PendingStart {
    start: Starting,
    /// Created on demand, because most starts complete before they could be cancelled.
    cancel: Option<watch::Sender<bool>>,
    /// The time that the start may take to complete after it was cancelled. `None` means no limit.
    timeout: Option<Duration>,
}

pub(super) fn begin_start(
    member: &Member,
    myself: &ActorRef<Request>,
    ancestors: &Ancestors,
) -> PendingStart {
    let (spec, supervisor) = (&member.spec, myself.get_cell());
    match &spec.start {
        // An actor in its `pre_start` has nothing that could be stopped gracefully.
        Start::Actor(start) => {
            let start: Starting = if spec.unfinished.is_any_left() {
                let unfinished = spec.unfinished.clone();
                let (start, name, ancestors) =
                    (start.clone(), spec.name.clone(), ancestors.clone());
                Box::pin(async move {
                    warn_if_slow(unfinished.all_finished(), &ancestors, &name).await;
                    start(supervisor).await
                })
            } else {
                catch_start_panic(|| start(supervisor))
            };
            PendingStart { start, cancel: None, timeout: Some(Duration::ZERO) }
        }
        // A supervisor may have started children. If its start is cancelled, it stops them in
        // order.
        Start::Supervisor(make) => {
            let (cancel, cancelled) = watch::channel(false);
            let (name, below) = (spec.name.clone(), member.below.clone());
            let above = ancestors.clone();
            let ancestors = ancestors.below(&name, cancelled, below.clone());
            let start = || -> Starting {
                let declaration = make();
                Box::pin(async move {
                    if let Some(below) = below {
                        // Wait for the children of an earlier incarnation that was killed.
                        tokio::select! {
                            biased;
                            () = warn_if_slow(below.all_ended(), &above, &name) => {}
                            () = ancestors.cancelled() => {
                                let error = StartError::Cancelled { supervisor: name };
                                return Err(SpawnErr::StartupFailed(Box::new(error)));
                            }
                        }
                    }
                    match hooks::launch(declaration, Some((supervisor, Some(ancestors)))).await {
                        Ok(supervisor) => Ok(supervisor.cell()),
                        Err(error) => Err(SpawnErr::StartupFailed(Box::new(error))),
                    }
                })
            };
            let timeout = match spec.shutdown {
                Shutdown::Infinity => None,
                Shutdown::Timeout(timeout) => Some(timeout),
                Shutdown::BrutalKill => Some(Duration::ZERO),
            };
            PendingStart { start: catch_start_panic(start), cancel: Some(cancel), timeout }
        }
    }
}

/// Waits for `finished`, which completes when nothing is left of a child's last incarnation. Reports
/// the delay once if it is long.
async fn warn_if_slow(finished: impl Future<Output = ()>, ancestors: &Ancestors, child: &Arc<str>) {
    let (mut finished, waited) = (pin!(finished), LINGERING_AFTER);
    if tokio::time::timeout(waited, &mut finished).await.is_ok() {
        return;
    }
    tracing::warn!(
        supervisor = %ancestors.path, child = %child,
        "start of child delayed for {waited:?}: its last incarnation has not finished"
    );
    ancestors.emit(|| Some(child), || EventKind::Lingering { waited });
    finished.await;
}

/// Calls a user's closure that creates a start. A panic of the closure becomes a failed start.
fn catch_start_panic(make: impl FnOnce() -> Starting) -> Starting {
    catch_unwind(AssertUnwindSafe(make)).unwrap_or_else(|panic| {
        let error = SpawnErr::StartupFailed(panic_text(panic).into());
        Box::pin(std::future::ready(Err(error)))
    })
}

impl PendingStart {
    /// Returns a sender that cancels the start when it sends true.
    pub(super) fn cancel_sender(&mut self) -> watch::Sender<bool> {
        self.cancel.get_or_insert_with(|| watch::Sender::new(false)).clone()
    }

    /// Polls the start once. Returns its result if it completes without waiting.
    pub(super) async fn first_poll(&mut self) -> Option<Result<ActorCell, SpawnErr>> {
        poll_fn(|cx| match self.poll_start(cx) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending => Poll::Ready(None),
        })
        .await
    }

    /// Completes the start. If it is cancelled and does not complete within the timeout, it is
    /// dropped.
    pub(super) async fn finish(mut self) -> Outcome {
        let (mut cancel, timeout) = (self.cancel_sender().subscribe(), self.timeout);
        let expired = async move {
            let cancelled = cancel.wait_for(|cancelled| *cancelled).await.is_ok();
            match timeout {
                Some(timeout) if cancelled => tokio::time::sleep(timeout).await,
                _ => std::future::pending().await,
            }
        };
        let outcome = tokio::select! {
            biased;
            result = poll_fn(|cx| self.poll_start(cx)) => Outcome::Started(result.map_err(Contained::new)),
            () = expired => Outcome::Cancelled,
        };
        // After a cancellation, the future may still own the actor. Its drop may panic, and the
        // outcome must be reported in any case.
        discard(self.start);
        outcome
    }

    fn poll_start(&mut self, cx: &mut Context<'_>) -> Poll<Result<ActorCell, SpawnErr>> {
        match catch_unwind(AssertUnwindSafe(|| self.start.as_mut().poll(cx))) {
            Ok(poll) => poll,
            Err(panic) => Poll::Ready(Err(SpawnErr::StartupFailed(panic_text(panic).into()))),
        }
    }
}
