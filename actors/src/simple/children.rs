//! The children that an actor starts in its hooks, and their restarts.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ractor::{ActorCell, ActorProcessingErr};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::{Instant, timeout};
use umbel_supervision::__private::contained::Contained;
use umbel_supervision::__private::{Window, chain};
use umbel_supervision::{Backoff, Intensity, Restart};

use super::running::{Abnormal, Launch, Running};
use super::start::{failed_start, start_once};
use super::{Actor, Context};
use crate::address::Address;
use crate::address::slot::{Place, SlotHead, SlotOwner};
use crate::mailbox::MailboxOptions;
use crate::system::{SpawnError, SpawnOptions, System};

/// The options of a child that its parent restarts. See [`Context::supervise`].
#[derive(Clone, Debug)]
pub struct RestartPolicy {
    /// The ends after which the child is restarted. Default: [`Restart::Transient`], after a failure
    /// or a kill.
    pub restart: Restart,
    /// The delay before a restart. Default: none.
    pub backoff: Backoff,
    /// The limit on the restarts of this child. If it is exceeded, the parent fails. Default: 3 in
    /// 5 s.
    pub intensity: Intensity,
    /// True if unread messages are kept for the next incarnation, as with
    /// [`ChildOptions::keep_unread`](crate::ChildOptions::keep_unread). Default: false.
    pub keep_unread: bool,
    /// A name that is unique in the system. Default: none.
    pub name: Option<String>,
    /// The capacity of the mailbox, in messages. Zero counts as one. Default: the system's.
    pub mailbox_capacity: Option<usize>,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            restart: Restart::Transient,
            backoff: Backoff::none(),
            intensity: Intensity { restarts: 3, period: Duration::from_secs(5) },
            keep_unread: false,
            name: None,
            mailbox_capacity: None,
        }
    }
}

impl<A: Actor> Context<A> {
    /// Starts an actor as a child of this one. It is not restarted.
    ///
    /// The child is stopped before this actor's [`stopped`](Actor::stopped) is called, and killed if this actor
    /// fails. If the child ends earlier, this actor goes on; [`watch`](Self::watch) notifies it.
    ///
    /// # Errors
    /// [`SpawnError`]: the child was not started, and nothing of it remains.
    pub async fn start<B: Actor>(&self, child: B) -> Result<Address<B::Message>, SpawnError> {
        start_once(self.launch::<B>(SpawnOptions::default(), None)?, child).await
    }

    /// Starts a child as [`Context::start`] does, with options.
    ///
    /// # Errors
    /// [`SpawnError`]: the child was not started, and nothing of it remains.
    pub async fn start_with<B: Actor>(
        &self,
        options: SpawnOptions,
        child: B,
    ) -> Result<Address<B::Message>, SpawnError> {
        start_once(self.launch::<B>(options, None)?, child).await
    }

    /// Starts a child that is restarted according to `policy`. `make` is called for each start, after
    /// everything of the last incarnation was dropped. The address stays valid after restarts.
    ///
    /// The child ends with this actor, as one of [`Context::start`] does, and is as light.
    ///
    /// # Errors
    /// [`SpawnError`]: the first start has failed. It is not repeated, and nothing of it remains.
    pub async fn supervise<B: Actor>(
        &self,
        policy: RestartPolicy,
        mut make: impl FnMut() -> B + Send + 'static,
    ) -> Result<Address<B::Message>, SpawnError> {
        self.supervise_async(policy, move || ready(Ok::<_, ActorProcessingErr>(make()))).await
    }

    /// Starts a child as [`Context::supervise`] does, with a constructor that can wait and fail. A
    /// failed restart counts as another failure.
    ///
    /// # Errors
    /// [`SpawnError`]: the first start has failed. It is not repeated, and nothing of it remains.
    pub async fn supervise_async<B: Actor, E: Into<ActorProcessingErr>, F>(
        &self,
        policy: RestartPolicy,
        make: impl FnMut() -> F + Send + 'static,
    ) -> Result<Address<B::Message>, SpawnError>
    where
        F: Future<Output = Result<B, E>> + Send + 'static,
    {
        self.supervise_exempting(policy, None, make).await
    }

    /// Starts a child whose next restart does not count towards its limit whenever `is_exempt` was set.
    pub(super) async fn supervise_exempting<B: Actor, E: Into<ActorProcessingErr>, F>(
        &self,
        mut policy: RestartPolicy,
        is_exempt: Option<Arc<AtomicBool>>,
        mut make: impl FnMut() -> F + Send + 'static,
    ) -> Result<Address<B::Message>, SpawnError>
    where
        F: Future<Output = Result<B, E>> + Send + 'static,
    {
        let (name, mailbox_capacity) = (policy.name.take(), policy.mailbox_capacity);
        let options = SpawnOptions { name, mailbox_capacity, throughput: None };
        let Launch { system, owner, mailbox, cell } = self.launch::<B>(options, Some(&policy))?;
        let address = Address::local(Arc::clone(&owner));
        let restarts = Restarts::new(&policy, is_exempt);
        let make = Contained::new(move || make().map(|made| made.map_err(Into::into)));
        let mut child = Box::new(Child::<B, _> { make, restarts, system, mailbox, cell, owner });
        let first = child.start().await.map_err(failed_start)?;
        crate::runtime::task::spawn(Box::pin(child.run(first)));
        Ok(address)
    }

    /// Adds a child to this incarnation.
    fn launch<B: Actor>(
        &self,
        options: SpawnOptions,
        policy: Option<&RestartPolicy>,
    ) -> Result<Launch<B::Message>, SpawnError> {
        let (system, parent, head) = (self.system(), &self.inbox.incarnation, self.head());
        let is_restarted = policy.is_some_and(|policy| policy.restart != Restart::Temporary);
        let place = Place::Child { parent: parent.clone(), top: head.top(), is_restarted };
        let keep_unread = is_restarted && policy.is_some_and(|policy| policy.keep_unread);
        let owner = system.slot_for::<B>(options.name, place, keep_unread)?;
        if let Some(grant) = head.grant.get() {
            // The children of an owned actor share its right to run.
            owner.head.grant.get_or_init(|| grant.clone());
        }
        parent.lifecycle.add_child(Arc::clone(&owner) as _);
        let mailbox = system.mailbox(options.mailbox_capacity, None);
        Ok(Launch { system: system.clone(), owner, mailbox, cell: parent.lifecycle.cell.clone() })
    }
}

/// A child with a restart policy. Its own task restarts it, so its parent has nothing to do.
struct Child<A: Actor, C> {
    make: Contained<C>,
    restarts: Restarts,
    system: System,
    mailbox: MailboxOptions,
    cell: Option<ActorCell>,
    /// Dropped last, which ends the child for good.
    owner: SlotOwner<A::Message>,
}

impl<A: Actor, F, C> Child<A, C>
where
    F: Future<Output = Result<A, ActorProcessingErr>> + Send,
    C: FnMut() -> F + Send,
{
    fn start(&mut self) -> BoxFuture<'_, Result<Box<Running<A>>, ActorProcessingErr>> {
        let (system, owner, cell) = (self.system.clone(), self.owner.clone(), self.cell.clone());
        let make = &mut *self.make;
        self.restarts.since = Instant::now();
        Running::new(Launch { system, owner, mailbox: self.mailbox, cell })
            .start(async { make().await })
    }

    /// Runs one incarnation after the other.
    async fn run(mut self: Box<Self>, mut running: Box<Running<A>>) {
        loop {
            let failure = match running.run().await {
                Ok(()) => None,
                Err(Abnormal::Failed(why)) => Some(chain(&**Contained::new(why))),
                Err(Abnormal::Killed) => Some("killed".to_owned()),
            };
            let Some(next) = Box::pin(self.restart(failure)).await else { return };
            running = next;
        }
    }

    /// Starts the next incarnation, if there is to be one. `failure` is the reason of an abnormal end.
    async fn restart(&mut self, mut failure: Option<String>) -> Option<Box<Running<A>>> {
        loop {
            let head = &self.owner.head;
            if head.is_dismissed() || !self.restarts.applies(failure.is_some()) {
                return None;
            }
            let Some(delay) = self.restarts.delay(Instant::now(), self.system.random()) else {
                give_up(head, failure.as_deref().unwrap_or("stopped"));
                return None;
            };
            if delay.is_zero() {
                // A start that fails at once must not block the thread.
                tokio::task::yield_now().await;
            } else if timeout(delay, head.until(SlotHead::is_dismissed)).await.is_ok() {
                return None;
            }
            let why = match self.start().await {
                Ok(running) => return Some(running),
                Err(why) => chain(&**Contained::new(why)),
            };
            if !self.owner.head.is_dismissed() {
                tracing::warn!(target: "umbel", actor = %self.owner.head.label(), %why, "a restart failed");
            }
            failure = Some(why);
        }
    }
}

/// Fails the parent of a child that has ended too often.
fn give_up(child: &SlotHead, last_end: &str) {
    if let Place::Child { parent, .. } = &child.place {
        parent.fail(format!("its child {child} was restarted too often; the last end: {last_end}"));
    }
}

/// The decisions about the restarts of one child.
struct Restarts {
    restart: Restart,
    backoff: Backoff,
    window: Window,
    is_exempt: Option<Arc<AtomicBool>>,
    origin: Instant,
    /// The time of the last start.
    since: Instant,
    /// The number of ends since the child last ran for long.
    failures: u32,
}

impl Restarts {
    fn new(policy: &RestartPolicy, is_exempt: Option<Arc<AtomicBool>>) -> Self {
        let (&RestartPolicy { restart, backoff, intensity, .. }, now) = (policy, Instant::now());
        Self {
            restart,
            backoff,
            window: Window::new(intensity),
            is_exempt,
            origin: now,
            since: now,
            failures: 0,
        }
    }

    /// Returns whether the child is restarted after such an end.
    fn applies(&self, is_abnormal: bool) -> bool {
        self.restart == Restart::Permanent || (self.restart == Restart::Transient && is_abnormal)
    }

    /// Counts a restart and returns its delay, or `None` if it exceeds the limit.
    fn delay(&mut self, now: Instant, seed: u64) -> Option<Duration> {
        if now - self.since >= self.backoff.stable_after() {
            self.failures = 0;
        }
        self.failures = self.failures.saturating_add(1);
        let delay = self.backoff.wait(self.failures, &mut StdRng::seed_from_u64(seed));
        let is_exempt = self.is_exempt.as_ref().is_some_and(|it| it.swap(false, Ordering::Relaxed));
        (is_exempt || self.window.admits(now - self.origin)).then_some(delay)
    }
}
