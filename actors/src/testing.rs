//! Tools for unit tests of actors. [`Reply::channel`](crate::Reply::channel) is the third one.
//!
//! ```
//! use umbel::actors::testing::{TestContext, TestProbe};
//! use umbel::{Actor, ActorResult, Address, Context, Message, System, tokio};
//!
//! #[derive(Message, Debug, PartialEq)]
//! struct Number(u64);
//!
//! struct Doubler(Address<Number>);
//!
//! impl Actor for Doubler {
//!     type Message = Number;
//!
//!     async fn handle(&mut self, Number(it): Number, context: &mut Context<Self>) -> ActorResult {
//!         self.0.tell(Number(2 * it)).await?;
//!         context.stop();
//!         Ok(())
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> ActorResult {
//! let system = System::new("test");
//! let (mut probe, mut context) = (TestProbe::new(&system), TestContext::new(&system));
//! Doubler(probe.address().clone()).handle(Number(21), &mut context).await?;
//! assert_eq!(probe.try_recv(), Some(Number(42)));
//! assert!(context.is_stop_requested());
//! # Ok(())
//! # }
//! ```

pub(crate) mod audit;
pub(crate) mod buggify;
pub(crate) mod simulation;

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::task::coop::unconstrained;

use crate::address::Address;
use crate::address::slot::{IncarnationGuard, Place, Reader, Slot, SlotOwner};
use crate::error::exit::Exit;
use crate::lifecycle::{Event, Request};
use crate::message::Message;
use crate::simple::{Actor, ActorResult, Context};
use crate::system::System;

/// A [`Context`] without a running actor, for a test that calls the hooks itself.
///
/// Timers, watches, piped work and children are real. Their messages wait until the test receives
/// them. Dropping the context ends them.
pub struct TestContext<A: Actor> {
    context: Context<A>,
    guard: IncarnationGuard<A::Message>,
}

/// An address whose messages a test receives, in the place of an actor. Dropping the probe ends that
/// actor.
pub struct TestProbe<M: Message>(TestContext<Probed<M>>);

impl<A: Actor> TestContext<A> {
    /// Creates a context in `system`. A shutdown of the system does not end it.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    #[must_use]
    pub fn new(system: &System) -> Self {
        let slot =
            Slot::new(system.slot_head(std::any::type_name::<A>(), None, Place::Test), false);
        let (owner, mailbox) = (SlotOwner::new(Arc::clone(&slot)), system.mailbox(None, None));
        let guard = IncarnationGuard::new(system.clone(), owner, mailbox, Reader::Own(None));
        guard.started();
        Self { context: Context::new(system.clone(), slot, guard.incarnation().clone()), guard }
    }

    /// Waits for the next message to the actor. Returns `None` if the actor would have stopped.
    pub async fn recv(&mut self) -> Option<A::Message> {
        let (inbox, lifecycle) = (&mut self.context.inbox, &self.guard.incarnation().lifecycle);
        let next = poll_fn(|cx| {
            lifecycle.set_task(Some(cx.waker()));
            inbox.poll_next(cx)
        });
        let (message, _) = next.await?;
        lifecycle.gate.wake_sender();
        Some(message)
    }

    /// Returns the next message to the actor, if there is one.
    pub fn try_recv(&mut self) -> Option<A::Message> {
        // The first attempt may only let the callers of earlier requests run.
        (0..2).find_map(|_| unconstrained(self.recv()).now_or_never()).flatten()
    }

    /// Returns whether the actor was asked to stop after its current message.
    #[must_use]
    pub fn is_stop_requested(&self) -> bool {
        self.guard.incarnation().lifecycle.state().has(Event::Asked(Request::Stop))
    }
}

impl<M: Message> TestProbe<M> {
    /// Creates a probe in `system`. A shutdown of the system does not end it.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    #[must_use]
    pub fn new(system: &System) -> Self {
        Self(TestContext::new(system))
    }

    /// Returns the address of the probe.
    #[must_use]
    pub fn address(&self) -> &Address<M> {
        self.0.address()
    }

    /// Waits for the next message. Returns `None` if the probe was stopped through its address.
    pub async fn recv(&mut self) -> Option<M> {
        self.0.recv().await
    }

    /// Returns the next message, if there is one.
    pub fn try_recv(&mut self) -> Option<M> {
        self.0.try_recv()
    }
}

/// The actor in whose place a probe stands. It never runs.
struct Probed<M>(PhantomData<fn(M)>);

impl<M: Message> Actor for Probed<M> {
    type Message = M;

    async fn handle(&mut self, _: M, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

impl<A: Actor> Deref for TestContext<A> {
    type Target = Context<A>;

    fn deref(&self) -> &Context<A> {
        &self.context
    }
}

impl<A: Actor> DerefMut for TestContext<A> {
    fn deref_mut(&mut self) -> &mut Context<A> {
        &mut self.context
    }
}

impl<A: Actor> Drop for TestContext<A> {
    fn drop(&mut self) {
        self.guard.incarnation().lifecycle.set_exit(Exit::Stopped);
    }
}

impl<A: Actor> fmt::Debug for TestContext<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestContext").field(self.address()).finish()
    }
}

impl<M: Message> fmt::Debug for TestProbe<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestProbe").field(self.address()).finish()
    }
}
