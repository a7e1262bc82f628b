//! The way to the worker of a kind on this node. It outlasts the restarts of that worker.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use umbel_actors::__private::after;
use umbel_actors::__private::owned::Lease;

use crate::data::rows::{SHARDS, shard_of, shards};
use crate::requests::request::{Caller, Outcome, Request, margin};
use crate::requests::tells::LastTells;

/// The time that the running turns of a shard have if its entity ends without an earlier release.
const RELEASE_WITHIN: Duration = Duration::from_secs(5);

/// The inputs of a worker. Each request in it has a caller that waits, and the worker empties it between
/// any two steps. So the bounds on requests are those of the engine.
pub struct Inbox {
    content: Mutex<Content>,
    pub(crate) changed: Notify,
    pub(crate) last_tells: LastTells,
}

struct Content {
    inputs: Vec<Input>,
    /// A bit for each shard that may have new mail.
    hints: u64,
    /// The number of the current grant of each shard.
    grants: [Option<u64>; SHARDS],
    granted: u64,
    /// The leases of the last grant of each shard, on a cluster.
    leases: [Option<[Arc<Lease>; 2]>; SHARDS],
    /// The worker that takes the inputs. A cancelled one can briefly outlive the start of the next.
    worker: Option<WorkerId>,
    workers: u64,
    /// True from the unload of the kind's module until the next worker starts.
    is_unloaded: bool,
    /// For each [`Suspension`], whether it applies.
    suspensions: [bool; 2],
}

/// One incarnation of the worker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct WorkerId(u64);

pub(crate) enum Input {
    Request(Request, Instant, Caller),
    Grant(u8),
    Notice(Notice),
    Revoke(u8),
    Control(Control),
}

/// A reason why this node starts no stored mail of a kind, unless an ask must follow it.
#[derive(Clone, Copy)]
pub(crate) enum Suspension {
    /// The module of the kind does not serve.
    Owner,
    /// The process or its runtime ends.
    End,
}

/// An input from the kind's module, or from the end of the process.
pub(crate) enum Control {
    /// The options or the suspensions may have changed.
    Refresh,
    AwaitJobs(oneshot::Sender<()>),
    AwaitEarlier(oneshot::Sender<()>),
    CountJobs(oneshot::Sender<usize>),
    CancelJobs(oneshot::Sender<usize>),
}

/// The announcement of an orderly end.
pub(crate) enum Notice {
    /// The sender is dropped when no stored mail runs any more.
    Drain(oneshot::Sender<()>),
    /// The sender gets `false` if turns of the shard were cancelled at that time.
    Release(u8, Instant, oneshot::Sender<bool>),
}

/// This node's right to hold a shard, whichever worker runs. Dropping it ends the turns of the shard at once.
pub struct Tenure {
    inbox: Arc<Inbox>,
    shard: u8,
    number: u64,
}

impl Inbox {
    pub(crate) fn new() -> Self {
        let content = Content {
            inputs: Vec::new(),
            hints: 0,
            grants: [None; SHARDS],
            granted: 0,
            leases: [const { None }; SHARDS],
            worker: None,
            workers: 0,
            is_unloaded: false,
            suspensions: [false; 2],
        };
        Self {
            content: Mutex::new(content),
            changed: Notify::new(),
            last_tells: LastTells::default(),
        }
    }

    /// Lets this node hold a shard.
    pub fn grant(self: &Arc<Self>, shard: u8, leases: Option<[Arc<Lease>; 2]>) -> Tenure {
        let mut content = self.content.lock();
        content.leases[usize::from(shard)] = leases;
        content.granted += 1;
        let number = content.granted;
        content.grants[usize::from(shard)] = Some(number);
        self.push(&mut content, Input::Grant(shard));
        Tenure { inbox: self.clone(), shard, number }
    }

    /// Returns the leases under which this node holds an actor: its own, and that of the shard.
    pub(crate) fn leases(&self, key: &str) -> Option<[Arc<Lease>; 2]> {
        self.content.lock().leases[usize::from(shard_of(key))].clone()
    }

    /// Returns whether this node should hold a shard.
    pub fn holds(&self, shard: u8) -> bool {
        self.content.lock().grants[usize::from(shard)].is_some()
    }

    /// Passes a request to the worker. Its caller waits for `within`.
    pub fn submit(&self, request: Request, within: Duration, caller: Caller) {
        let mut content = self.content.lock();
        if content.worker.is_none() || content.grants[usize::from(shard_of(&request.key))].is_none()
        {
            drop(content);
            return caller.answer(Outcome::Later("this node does not run the actor now".into()));
        }
        let until = after(within - margin(within));
        self.push(&mut content, Input::Request(request, until, caller));
    }

    /// Notes that a shard may have new mail.
    pub fn hint(&self, shard: u8) {
        self.content.lock().hints |= 1 << shard;
        self.changed.notify_one();
    }

    /// Begins the inputs of a new worker with the current grants.
    pub(crate) fn open(&self) -> WorkerId {
        let mut content = self.content.lock();
        content.workers += 1;
        let worker = WorkerId(content.workers);
        content.worker = Some(worker);
        content.is_unloaded = false;
        let granted = shards().filter(|it| content.grants[usize::from(*it)].is_some());
        content.inputs = granted.map(Input::Grant).collect();
        worker
    }

    /// Refuses further requests, and those that no worker has taken.
    pub(crate) fn close(&self, worker: WorkerId) {
        let mut content = self.content.lock();
        if content.worker.take_if(|it| *it == worker).is_none() {
            return;
        }
        let inputs = take(&mut content.inputs);
        drop(content);
        for input in inputs {
            if let Input::Request(_, _, caller) = input {
                caller.answer(Outcome::Later("the worker of the actor has stopped".into()));
            }
        }
    }

    /// Returns the inputs and the hints. A worker that was replaced gets none.
    pub(crate) fn take(&self, worker: WorkerId) -> (Vec<Input>, u64) {
        let content = &mut *self.content.lock();
        if content.worker != Some(worker) {
            return (Vec::new(), 0);
        }
        (take(&mut content.inputs), take(&mut content.hints))
    }

    /// Starts no further job, from this call on. The future waits for the running ones.
    pub fn drain(&self) -> impl Future<Output = ()> + use<> {
        let (waiter, drained) = oneshot::channel();
        self.push(&mut self.content.lock(), Input::Notice(Notice::Drain(waiter)));
        async { drained.await.unwrap_or_default() }
    }

    /// Ends the grant of a shard when its turns are committed, and cancels them at `until`. Returns `false` if it has lost any.
    pub async fn release(&self, shard: u8, until: Instant) -> bool {
        let Some((number, has_finished)) = self.finish(shard, until).await else { return true };
        self.revoke(shard, number);
        has_finished
    }

    /// Ends the turns of all shards as [`release`](Self::release) does, but leaves their grants to the next worker.
    pub(crate) async fn finish_all(&self, until: Instant) -> bool {
        let ends = join_all(shards().map(|shard| self.finish(shard, until))).await;
        ends.into_iter().flatten().all(|(_, has_finished)| has_finished)
    }

    /// Lets the worker give up a granted shard. Returns the number of that grant, and whether no turn was lost.
    async fn finish(&self, shard: u8, until: Instant) -> Option<(u64, bool)> {
        let (waiter, finished) = oneshot::channel();
        let number = {
            let mut content = self.content.lock();
            let number = content.grants[usize::from(shard)]?;
            self.push(&mut content, Input::Notice(Notice::Release(shard, until, waiter)));
            number
        };
        // A worker that has failed has reported that itself.
        Some((number, finished.await.unwrap_or(true)))
    }

    pub(crate) fn suspend(&self, why: Suspension) {
        let mut content = self.content.lock();
        content.suspensions[why as usize] = true;
        self.push(&mut content, Input::Control(Control::Refresh));
    }

    /// Ends a suspension. The worker also reads its options again, before any later request.
    pub(crate) fn resume(&self, why: Suspension) {
        let mut content = self.content.lock();
        content.suspensions[why as usize] = false;
        self.push(&mut content, Input::Control(Control::Refresh));
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.content.lock().suspensions.contains(&true)
    }

    /// Notes that no worker follows the one that has stopped.
    pub(crate) fn unload(&self) {
        self.content.lock().is_unloaded = true;
    }

    pub(crate) fn is_unloaded(&self) -> bool {
        self.content.lock().is_unloaded
    }

    /// Waits until no job runs or waits for its commit.
    pub(crate) async fn jobs_ended(&self) {
        self.ask(Control::AwaitJobs).await;
    }

    /// Waits for the turns that began before the last change of the options.
    pub(crate) async fn earlier_turns_ended(&self) {
        self.ask(Control::AwaitEarlier).await;
    }

    /// Returns the number of jobs that are not committed.
    pub(crate) async fn count_jobs(&self) -> usize {
        self.ask(Control::CountJobs).await
    }

    /// Returns that number, and cancels the jobs that run.
    pub(crate) async fn cancel_jobs(&self) -> usize {
        self.ask(Control::CancelJobs).await
    }

    /// Returns the worker's answer, or the default if the sender is dropped.
    async fn ask<T: Default>(&self, control: fn(oneshot::Sender<T>) -> Control) -> T {
        let (sender, answer) = oneshot::channel();
        self.push(&mut self.content.lock(), Input::Control(control(sender)));
        answer.await.unwrap_or_default()
    }

    /// Ends a grant, unless a later one has replaced it.
    fn revoke(&self, shard: u8, number: u64) {
        let mut content = self.content.lock();
        if content.grants[usize::from(shard)].take_if(|it| *it == number).is_some() {
            self.push(&mut content, Input::Revoke(shard));
        }
    }

    fn push(&self, content: &mut Content, input: Input) {
        if content.worker.is_some() {
            content.inputs.push(input);
            self.changed.notify_one();
        }
    }
}

impl Tenure {
    /// Releases the shard, unless that has happened. Its running turns have 5 s.
    pub async fn release(&self) {
        self.inbox.release(self.shard, after(RELEASE_WITHIN)).await;
    }

    /// Returns the shard.
    #[must_use]
    pub fn shard(&self) -> u8 {
        self.shard
    }
}

impl Drop for Tenure {
    fn drop(&mut self) {
        self.inbox.revoke(self.shard, self.number);
    }
}
