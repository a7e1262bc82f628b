//! The start of an actor directly under its system, or under a supervisor.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use futures_util::FutureExt;
use ractor::{ActorProcessingErr, SpawnErr};
use umbel_supervision::__private::contained;
use umbel_supervision::ChildSpec;

use super::running::{Launch, Running};
use super::{Actor, cell};
use crate::address::Address;
use crate::address::slot::{Place, Slot, SlotOwner};
use crate::system::{ChildOptions, SpawnError, SpawnOptions, System};

impl System {
    /// Starts an actor without a supervisor. It is stopped when the system shuts down.
    ///
    /// # Errors
    /// [`SpawnError`]: the actor was not started, and nothing of it remains.
    pub async fn start<A: Actor>(&self, actor: A) -> Result<Address<A::Message>, SpawnError> {
        start_once(self.launch::<A>(SpawnOptions::default())?, actor).await
    }

    /// Starts an actor as [`System::start`] does, with options.
    ///
    /// # Errors
    /// [`SpawnError`]: the actor was not started, and nothing of it remains.
    pub async fn start_with<A: Actor>(
        &self,
        options: SpawnOptions,
        actor: A,
    ) -> Result<Address<A::Message>, SpawnError> {
        start_once(self.launch::<A>(options)?, actor).await
    }

    pub(super) fn launch<A: Actor>(
        &self,
        options: SpawnOptions,
    ) -> Result<Launch<A::Message>, SpawnError> {
        self.check_running()?;
        let owner = self.slot_for::<A>(options.name, Place::TopLevel, false)?;
        let mailbox = self.mailbox(options.mailbox_capacity, None);
        Ok(Launch { system: self.clone(), owner, mailbox, cell: None })
    }

    /// Creates the slot of an actor without a supervisor.
    pub(super) fn slot_for<A: Actor>(
        &self,
        name: Option<String>,
        place: Place,
        keep_unread: bool,
    ) -> Result<SlotOwner<A::Message>, SpawnError> {
        let is_restarted = matches!(place, Place::Child { is_restarted: true, .. });
        let mut head = self.slot_head(std::any::type_name::<A>(), name, place);
        head.addresses = (A::STOPS_WITH_LAST_ADDRESS && !is_restarted).then(AtomicUsize::default);
        self.claim(Slot::new(head, keep_unread))
    }

    /// Declares an actor for a [`Supervisor`](crate::Supervisor), under a name that is unique in the system.
    ///
    /// `make` is called for every start. The returned declaration contains the actor's
    /// [address](ChildSpec::handle), which stays valid after restarts. If the name is taken, the child does not
    /// start, and the supervisor reports it.
    // Not an overload of `child`: a closure for that could then no longer coerce the arguments that it
    // returns, such as an `Arc<T>` to an `Arc<dyn Trait>`.
    #[doc(alias = "child")]
    pub fn supervised<A: Actor>(
        &self,
        name: impl Into<String>,
        make: impl Fn() -> A + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Message>> {
        self.supervised_with(name, ChildOptions::default(), make)
    }

    /// Declares an actor as [`System::supervised`] does, with options.
    pub fn supervised_with<A: Actor>(
        &self,
        name: impl Into<String>,
        options: ChildOptions,
        make: impl Fn() -> A + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Message>> {
        self.supervised_async(name, options, move || ready(Ok::<_, ActorProcessingErr>(make())))
    }

    /// Declares an actor as [`System::supervised_with`] does, with a constructor that can wait and
    /// fail, such as one that opens a connection. Its error fails the start.
    pub fn supervised_async<A: Actor, E: Into<ActorProcessingErr>, F>(
        &self,
        name: impl Into<String>,
        options: ChildOptions,
        make: impl Fn() -> F + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Message>>
    where
        F: Future<Output = Result<A, E>> + Send + 'static,
    {
        let (system, make) = (self.clone(), Arc::new(make));
        let mailbox = self.mailbox(options.mailbox_capacity, None);
        self.declare::<A, _, _>(name.into(), options.keep_unread, move |owner, supervisor| {
            let (system, make) = (system.clone(), make.clone());
            let start: cell::Start = Box::new(move |cell| {
                let running = Running::new(Launch { system, owner, mailbox, cell: Some(cell) });
                let started = running.start(async move { make().await.map_err(Into::into) });
                let with_loop = |it: Box<Running<A>>| -> cell::Started {
                    (it.guard.incarnation().clone(), it.run().boxed())
                };
                started.map(move |started| started.map(with_loop)).boxed()
            });
            cell::spawn::<A::Message>(start, supervisor)
        })
    }
}

/// Starts an actor that is not restarted.
pub(super) fn start_once<A: Actor>(
    launch: Launch<A::Message>,
    actor: A,
) -> impl Future<Output = Result<Address<A::Message>, SpawnError>> {
    let address = Address::local(Arc::clone(&launch.owner));
    let started = Running::new(launch).start(ready(Ok(actor)));
    async move {
        let running = started.await.map_err(failed_start)?;
        crate::runtime::task::spawn(Box::pin(async { contained::discard(running.run().await) }));
        Ok(address)
    }
}

pub(super) fn failed_start(why: ActorProcessingErr) -> SpawnError {
    SpawnError::Failed(SpawnErr::StartupFailed(why))
}
