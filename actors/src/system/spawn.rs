//! The start of actors of ractor's trait, and the declaration of both kinds for a supervisor.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use ractor::{Actor, ActorCell, ActorRuntime, SpawnErr};
use tokio::task::JoinHandle;
use umbel_supervision::__private::{SHUTDOWN, Stopper, contained};
use umbel_supervision::ChildSpec;

use super::{ChildOptions, SpawnError, SpawnOptions, System};
use crate::address::Address;
use crate::address::slot::{AnySlot, Place, Slot, SlotOwner};
use crate::lifecycle::{AnyIncarnation, Phase, Request};
use crate::managed::Managed;
use crate::message::Message;

/// An actor of ractor's trait, whose messages derive [`Message`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an actor of ractor's trait with a `Message` of Umbel",
    note = "for an actor of Umbel, write `system.start(actor)`, or `system.supervised(name, make)` \
            for a supervisor",
    note = "for an actor of ractor's trait, write `#[derive(umbel::Message)]` above the type of its messages"
)]
pub trait RactorActor: Actor<Msg: Message> {}

#[diagnostic::do_not_recommend]
impl<A: Actor<Msg: Message>> RactorActor for A {}

impl System {
    /// Starts an actor without a supervisor. It is not restarted, and it is stopped when the system
    /// shuts down.
    ///
    /// If actors end faster than the system can clean up after them, this call waits for the
    /// cleanup.
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor does not start. Everything it has started is cleaned
    /// up.
    pub async fn spawn<A: RactorActor>(
        &self,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.spawn_with(SpawnOptions::default(), actor, arguments).await
    }

    /// Starts an actor without a supervisor, with options. See [`System::spawn`].
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor does not start. Everything it has started is cleaned
    /// up.
    pub async fn spawn_with<A: RactorActor>(
        &self,
        options: SpawnOptions,
        actor: A,
        arguments: A::Arguments,
    ) -> Result<Address<A::Msg>, SpawnError> {
        self.inner.end_events.wait_for(self.root()).await;
        // Checked after the wait, because a shutdown may have started meanwhile.
        self.check_running()?;
        let head = self.slot_head(std::any::type_name::<A>(), options.name, Place::TopLevel);
        let owner = self.claim(Slot::new(head, false))?;
        let address = Address::local(Arc::clone(&owner));
        let mailbox = self.mailbox(options.mailbox_capacity, options.throughput);
        let managed = Managed::new(actor, mailbox, owner, self.clone());
        let started =
            pin!(ActorRuntime::spawn_linked(None, managed, arguments, self.root().clone()));
        // A failed start drops values of the user, whose `Drop` may panic.
        let started = AssertUnwindSafe(started).catch_unwind().await.unwrap_or_else(|panic| {
            Err(SpawnErr::StartupFailed(contained::panic_text(panic).into()))
        });
        started.map_err(SpawnError::Failed)?;
        Ok(address)
    }

    /// Declares an actor for a [`Supervisor`](crate::Supervisor), under a name that is unique in the system.
    ///
    /// `make` is called for each start, after everything of the previous incarnation was dropped.
    /// The specification carries the address of the actor ([`ChildSpec::handle`]), which stays
    /// valid over restarts. If another actor has the name, the child does not start, and the
    /// supervisor reports the error.
    ///
    /// The actor answers a [`Probe`](crate::Probe) between any two messages. Set the probe's
    /// `within` to more than the longest time that one message takes, regardless of how many are
    /// waiting.
    pub fn child<A: RactorActor>(
        &self,
        name: impl Into<String>,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        self.child_with(name, ChildOptions::default(), make)
    }

    /// Declares an actor for a [`Supervisor`](crate::Supervisor), with options. See [`System::child`].
    pub fn child_with<A: RactorActor>(
        &self,
        name: impl Into<String>,
        options: ChildOptions,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> ChildSpec<Address<A::Msg>> {
        let (system, mailbox) =
            (self.clone(), self.mailbox(options.mailbox_capacity, options.throughput));
        self.declare::<A, _, _>(name.into(), options.keep_unread, move |owner, supervisor| {
            let (actor, arguments) = make();
            let managed = Managed::new(actor, mailbox, owner, system.clone());
            async move {
                let (actor, task) =
                    ActorRuntime::spawn_linked(None, managed, arguments, supervisor).await?;
                Ok((actor.get_cell(), task))
            }
        })
    }

    /// Declares an actor of the type `A` for a supervisor. `start` starts one incarnation.
    pub(crate) fn declare<A, M: Message, F>(
        &self,
        name: String,
        keep_unread: bool,
        start: impl Fn(SlotOwner<M>, ActorCell) -> F + Send + Sync + 'static,
    ) -> ChildSpec<Address<M>>
    where
        F: Future<Output = Result<(ActorCell, JoinHandle<()>), SpawnErr>> + Send + 'static,
    {
        let head =
            self.slot_head(std::any::type_name::<A>(), Some(name.clone()), Place::Supervised);
        let slot = Slot::new(head, keep_unread);
        let (system, owner, start) = (self.clone(), SlotOwner::new(slot.clone()), Arc::new(start));
        // If the name is taken, the next start tries again: a supervisor that is restarted declares
        // its children while those of its former incarnation may still be ending.
        self.claim_name(&slot);
        let start = move |supervisor| {
            let (system, owner, start) = (system.clone(), owner.clone(), start.clone());
            async move {
                // The supervisor does not wait for the children of a start that it has cancelled.
                if owner
                    .incarnation()
                    .is_some_and(|it| it.lifecycle.state().phase() >= Phase::Stopping)
                {
                    (&**owner as &dyn AnySlot).until_vacant().await;
                }
                if !system.claim_name(&owner) {
                    return Err(SpawnErr::ActorAlreadyRegistered(owner.head.label().to_owned()));
                }
                start(owner, supervisor).await
            }
        };
        control(ChildSpec::spawned(name, start), slot.clone()).with_handle(Address::local(slot))
    }
}

/// Lets a supervisor read, probe and end the actor of a slot.
fn control(child: ChildSpec, slot: Arc<dyn AnySlot>) -> ChildSpec {
    let (read, probed) = (slot.clone(), Control(slot.clone()));
    let ping = move |actor: ActorCell| {
        let probed = probed.incarnation(&actor);
        async move {
            // The last hook of an actor must not be interrupted.
            let lifecycle = probed.as_ref().map(|it| it.lifecycle());
            if let Some(lifecycle) = lifecycle.filter(|it| it.state().phase() < Phase::Stopping) {
                lifecycle.progress.wait().await;
            }
        }
    };
    child.mailbox(move || usize::try_from(read.depth()).ok()).ping(ping).stopper(Control(slot))
}

/// A supervisor's access to the incarnations in a slot.
struct Control(Arc<dyn AnySlot>);

impl Control {
    /// Returns the incarnation that has this cell, unless it has ended.
    fn incarnation(&self, actor: &ActorCell) -> Option<Arc<dyn AnyIncarnation>> {
        self.0.any_incarnation().filter(|it| it.lifecycle().cell.as_ref() == Some(actor))
    }

    fn dismiss(&self, actor: &ActorCell, request: Request) {
        match self.incarnation(actor) {
            Some(incarnation) => self.0.head().dismiss_incarnation(&incarnation, request),
            None if request == Request::Kill => actor.kill(),
            None => actor.stop(Some(SHUTDOWN.to_owned())),
        }
    }
}

impl Stopper for Control {
    fn drain(&self, actor: &ActorCell) {
        self.dismiss(actor, Request::Drain);
    }

    fn stop(&self, actor: &ActorCell) {
        self.dismiss(actor, Request::Stop);
    }

    fn kill(&self, actor: &ActorCell) {
        self.dismiss(actor, Request::Kill);
    }

    fn extra_time(&self) -> Duration {
        self.0.head().extra_time()
    }
}
