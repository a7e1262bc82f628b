use std::{fmt, future::Future, pin::Pin, sync::Arc};

use ractor::{Actor, ActorCell, SpawnErr, concurrency::JoinHandle};
use serde::{Deserialize, Serialize};

use crate::{
    Backoff, InvalidChildSpec, Probe, Restart, Shutdown, Supervisor, engine::ChildRules,
    stopper::Stopper, unfinished_tasks::UnfinishedTasks,
};

/// The declaration of a child: its name, how it starts, and what happens when it ends.
///
/// `H` is a handle of the caller's choice, such as an address. It stays with the declaration until
/// that is passed to a supervisor.
///
/// The declaration and everything that its closure owns are dropped as soon as the child can never
/// start again. That is the case if it was deleted, if it was temporary and has ended, or if its
/// supervisor stopped, gave up, failed to start or was killed. The drop of a value that only the
/// closure owns therefore signals that the child has ended for good.
pub struct ChildSpec<H = ()> {
    spec: Spec,
    handle: H,
}

/// The part of a declaration that a supervisor keeps.
#[derive(Clone)]
pub(crate) struct Spec {
    pub(crate) name: Arc<str>,
    pub(crate) start: Start,
    /// The tasks of earlier incarnations, for which a start has to wait.
    pub(crate) unfinished: UnfinishedTasks,
    pub(crate) rules: ChildRules,
    pub(crate) is_expendable: bool,
    pub(crate) is_uncounted: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
    pub(crate) shutdown: Shutdown,
    pub(crate) mailbox: Option<Arc<dyn Fn() -> Option<usize> + Send + Sync>>,
    /// True if the user has set `shutdown`.
    pub(crate) is_shutdown_set: bool,
    pub(crate) on_stop: Option<OnStop>,
    pub(crate) stopper: Option<Arc<dyn Stopper>>,
    pub(crate) ping: Option<Ping>,
    pub(crate) probe: Option<Probe>,
}

/// The function that starts a child.
#[derive(Clone)]
pub(crate) enum Start {
    Actor(Arc<dyn Fn(ActorCell) -> Starting + Send + Sync>),
    Supervisor(Arc<dyn Fn() -> Supervisor + Send + Sync>),
}

/// The function that is called when a child was asked to stop.
pub(crate) type OnStop = Arc<dyn Fn(&ActorCell) + Send + Sync>;

/// The function that asks a child whether it responds.
pub(crate) type Ping = Arc<dyn Fn(ActorCell) -> Answer + Send + Sync>;
pub(crate) type Answer = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(crate) type Starting = Pin<Box<dyn Future<Output = Result<ActorCell, SpawnErr>> + Send>>;

/// The kind of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChildKind {
    /// An actor (OTP's `worker`).
    Actor,
    /// A supervisor with its own children.
    Supervisor,
}

impl ChildSpec<()> {
    /// Creates a child that a closure starts. The closure is called for each incarnation.
    ///
    /// The closure receives the supervisor to link to, and returns the started actor. It should
    /// spawn the actor *linked*, and without a name in ractor, whose name registry is shared by the
    /// whole process. If the actor is not linked, the supervisor links it.
    ///
    /// The supervisor knows when the actor has ended, but not when its task has dropped everything
    /// that the actor owned. If the next incarnation depends on that, use
    /// [`spawned`](Self::spawned).
    pub fn new<F, S>(name: impl Into<Arc<str>>, start: F) -> Self
    where
        F: Fn(ActorCell) -> S + Send + Sync + 'static,
        S: Future<Output = Result<ActorCell, SpawnErr>> + Send + 'static,
    {
        let start = Start::Actor(Arc::new(move |supervisor| Box::pin(start(supervisor))));
        Self::from_start(name.into(), start, Shutdown::DEFAULT)
    }

    /// Creates a child like [`new`](Self::new), from a closure that also returns the actor's task,
    /// as ractor's `spawn` functions do.
    ///
    /// The closure is called only after the tasks of all earlier incarnations have finished. What
    /// they owned, such as a locked file, is available again by then. If the declaration of a
    /// supervisor is cloned for each of its incarnations, this holds across its restarts, too.
    ///
    /// That wait has no timeout: a `Drop` that blocks cannot be interrupted, and a successor that
    /// started earlier would find the file locked. The wait delays only this child and the siblings
    /// that the strategy starts after it, and it ends when the supervisor is stopped. After 5 s, it
    /// is reported by a warning and as [`EventKind::Lingering`](crate::EventKind::Lingering).
    ///
    /// An actor should therefore be quick to drop. Do slow work in `post_stop`, which [`Shutdown`]
    /// bounds. A `Drop` that blocks also occupies a thread of the runtime. After a failure or a
    /// kill, that may be the thread that should run the supervisor next, which then has to wait,
    /// too.
    pub fn spawned<F, S>(name: impl Into<Arc<str>>, start: F) -> Self
    where
        F: Fn(ActorCell) -> S + Send + Sync + 'static,
        S: Future<Output = Result<(ActorCell, JoinHandle<()>), SpawnErr>> + Send + 'static,
    {
        let unfinished = UnfinishedTasks::default();
        let mut child = Self::new(name, {
            let unfinished = unfinished.clone();
            move |supervisor| {
                let (starting, unfinished) = (start(supervisor), unfinished.clone());
                async move {
                    let (actor, task) = starting.await?;
                    unfinished.add(actor.clone(), task);
                    Ok(actor)
                }
            }
        });
        child.spec.unfinished = unfinished;
        child
    }

    /// Creates a child that is a plain ractor actor. The closure creates the actor and its
    /// arguments for each incarnation, after everything that the previous one owned was dropped.
    /// The actor is spawned linked, and without a name in ractor.
    pub fn actor<A, F>(name: impl Into<Arc<str>>, make: F) -> Self
    where
        A: Actor,
        F: Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    {
        Self::spawned(name, move |supervisor| {
            let (actor, arguments) = make();
            async move {
                let (actor, task) = Actor::spawn_linked(None, actor, arguments, supervisor).await?;
                Ok((actor.get_cell(), task))
            }
        })
    }

    /// Creates a child that is a supervisor. The closure declares it for each incarnation. Its
    /// shutdown is [`Shutdown::Infinity`] unless set otherwise.
    ///
    /// [`Supervisor`] is cheap to clone, so the closure can clone one declaration. The values that
    /// the declarations of *its* children own then survive restarts of the nested supervisor.
    pub fn supervisor<F>(name: impl Into<Arc<str>>, make: F) -> Self
    where
        F: Fn() -> Supervisor + Send + Sync + 'static,
    {
        Self::from_start(name.into(), Start::Supervisor(Arc::new(make)), Shutdown::Infinity)
    }

    fn from_start(name: Arc<str>, start: Start, shutdown: Shutdown) -> Self {
        let rules = ChildRules::default();
        let spec = Spec {
            name,
            start,
            unfinished: UnfinishedTasks::default(),
            rules,
            is_expendable: false,
            is_uncounted: None,
            shutdown,
            mailbox: None,
            is_shutdown_set: false,
            on_stop: None,
            stopper: None,
            ping: None,
            probe: None,
        };
        Self { spec, handle: () }
    }
}

impl<H> ChildSpec<H> {
    /// Replaces the handle.
    pub fn with_handle<T>(self, handle: T) -> ChildSpec<T> {
        ChildSpec { spec: self.spec, handle }
    }

    /// Returns the handle.
    pub fn handle(&self) -> &H {
        &self.handle
    }

    /// Returns the name of the child, unique among its siblings.
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Returns the kind of the child.
    pub fn kind(&self) -> ChildKind {
        self.spec.start.kind()
    }

    /// Sets when the child is restarted. Default: [`Restart::Permanent`].
    #[must_use]
    pub fn restart(mut self, restart: Restart) -> Self {
        self.spec.rules.restart = restart;
        self
    }

    /// Lets the supervisor go on without this child, which suits a session or a job.
    ///
    /// The supervisor's [`intensity`](crate::Supervisor::intensity) then applies to this child alone. If the child
    /// exceeds it, stops by itself or is terminated, it is removed, and its siblings keep running.
    ///
    /// This changes [`Restart::Permanent`] to [`Restart::Transient`]. A later [`restart`](Self::restart) overrides that.
    #[must_use]
    pub fn expendable(mut self) -> Self {
        self.spec.is_expendable = true;
        if self.spec.rules.restart == Restart::Permanent {
            self.spec.rules.restart = Restart::Transient;
        }
        self
    }

    /// Sets a function that decides, at each failure, whether the restart is exempt from the restart limit.
    #[doc(hidden)]
    #[must_use]
    pub fn uncounted_if(mut self, is_uncounted: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        self.spec.is_uncounted = Some(Arc::new(is_uncounted));
        self
    }

    /// Sets the delay before a restart. Default: [`Backoff::none`].
    ///
    /// Delayed restarts count towards the supervisor's [`intensity`](crate::Supervisor::intensity), too.
    /// By default, the second failure within 5 s makes the supervisor give up.
    #[must_use]
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.spec.rules.backoff = backoff;
        self
    }

    /// Sets how the child is stopped. Default: 5 s for actors, [`Shutdown::Infinity`] for
    /// supervisors.
    ///
    /// The shutdown of a system extends the default to half of its deadline. It never extends a time
    /// that is set here.
    #[must_use]
    pub fn shutdown(mut self, shutdown: Shutdown) -> Self {
        self.spec.shutdown = shutdown;
        self.spec.is_shutdown_set = true;
        self
    }

    /// Makes the child significant: its end may stop its supervisor, see
    /// [`AutoShutdown`](crate::AutoShutdown). Only a transient or temporary child can be
    /// significant.
    #[must_use]
    pub fn significant(mut self) -> Self {
        self.spec.rules.significant = true;
        self
    }

    /// Sets a function that returns the number of messages in the child's mailbox, for snapshots.
    /// ractor does not count them, but a layer with its own mailbox may. `None` means that the
    /// number is currently unknown.
    #[must_use]
    pub fn mailbox(mut self, depth: impl Fn() -> Option<usize> + Send + Sync + 'static) -> Self {
        self.spec.mailbox = Some(Arc::new(depth));
        self
    }

    /// Sets a function that is called right after the supervisor has asked the child to stop.
    ///
    /// ractor does not tell an actor of the request while it handles a message. A layer that handles several
    /// messages in a row needs to know, to end the row.
    #[must_use]
    pub fn on_stop(mut self, notify: impl Fn(&ActorCell) + Send + Sync + 'static) -> Self {
        self.spec.on_stop = Some(Arc::new(notify));
        self
    }

    /// Sets how the supervisor ends the child.
    #[doc(hidden)]
    #[must_use]
    pub fn stopper(mut self, stopper: impl Stopper) -> Self {
        self.spec.stopper = Some(Arc::new(stopper));
        self
    }

    /// Sets how the child is asked whether it responds. The future should send a message through
    /// the child's mailbox, and complete when the child has answered or can no longer be reached.
    /// This method alone does not start any probes, see [`probe`](Self::probe).
    ///
    /// A supervisor does not need it, because it has a built-in answer. If the closure or its
    /// future panics, the current incarnation is not probed any more.
    #[must_use]
    pub fn ping<F, A>(mut self, ask: F) -> Self
    where
        F: Fn(ActorCell) -> A + Send + Sync + 'static,
        A: Future<Output = ()> + Send + 'static,
    {
        self.spec.ping = Some(Arc::new(move |actor| Box::pin(ask(actor))));
        self
    }

    /// Makes the supervisor ask the child repeatedly, through its mailbox, whether it still
    /// responds. A child that does not answer in time is killed, which counts as a failure. Off by
    /// default.
    ///
    /// Only a running child is probed, not one that is starting or stopping.
    ///
    /// A kill takes effect at the child's next `await`. An endless loop without an `await` cannot
    /// be interrupted. Such a child is shown as [unresponsive](crate::ChildState::Unresponsive)
    /// until it ends. Its successor starts only after that, because there is one incarnation at a
    /// time.
    ///
    /// ```
    /// use std::time::Duration;
    /// use umbel::ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
    /// use umbel::{ChildSpec, Probe};
    ///
    /// enum Order {
    ///     Ship(u64),
    ///     Ping(RpcReplyPort<()>),
    /// }
    /// # impl umbel::ractor::Message for Order {}
    ///
    /// struct Shop;
    ///
    /// impl Actor for Shop {
    ///     type Msg = Order;
    ///     type State = Vec<u64>;
    ///     type Arguments = ();
    ///
    ///     async fn pre_start(&self, _: ActorRef<Order>, _: ()) -> Result<Vec<u64>, ActorProcessingErr> {
    ///         Ok(Vec::new())
    ///     }
    ///
    ///     async fn handle(
    ///         &self,
    ///         _: ActorRef<Order>,
    ///         order: Order,
    ///         shipped: &mut Vec<u64>,
    ///     ) -> Result<(), ActorProcessingErr> {
    ///         match order {
    ///             Order::Ship(number) => shipped.push(number),
    ///             Order::Ping(reply) => reply.send(())?,
    ///         }
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let shop = ChildSpec::actor("shop", || (Shop, ()))
    ///     .ping(|shop| async {
    ///         // An error means that the actor has ended, which the supervisor learns anyway.
    ///         let _ = ActorRef::<Order>::from(shop).call(Order::Ping, None).await;
    ///     })
    ///     .probe(Probe::within(Duration::from_secs(30)));
    /// # let _ = shop;
    /// ```
    #[must_use]
    pub fn probe(mut self, probe: Probe) -> Self {
        self.spec.probe = Some(probe);
        self
    }

    pub(crate) fn into_spec(self) -> Spec {
        self.spec
    }
}

impl Spec {
    /// Returns why the declaration is invalid under any supervisor, if it is.
    pub(crate) fn invalid_reason(&self) -> Option<InvalidChildSpec> {
        let probe = self.probe?;
        if !probe.has_time() {
            return Some(InvalidChildSpec::ProbeWithoutTime);
        }
        let silent = self.ping.is_none() && self.start.kind() == ChildKind::Actor;
        silent.then_some(InvalidChildSpec::ProbeWithoutPing)
    }
}

impl Start {
    pub(crate) fn kind(&self) -> ChildKind {
        match self {
            Self::Actor(_) => ChildKind::Actor,
            Self::Supervisor(_) => ChildKind::Supervisor,
        }
    }
}

impl fmt::Debug for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildSpec")
            .field("name", &self.name)
            .field("kind", &self.start.kind())
            .field("rules", &self.rules)
            .field("shutdown", &self.shutdown)
            .finish_non_exhaustive()
    }
}

impl<H> fmt::Debug for ChildSpec<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.spec.fmt(f)
    }
}
