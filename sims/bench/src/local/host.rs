//! The interface between a workload and a library, so that each workload is written only once.

use anyhow::Result;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

/// A library that runs a [`Role`] as one of its own actors, with nothing configured.
pub(super) trait Host: Sized + Send + Sync + 'static {
    type Address<R: Role<Self>>: Clone + Send + Sync + 'static;

    /// Runs a program as a task of the library's runtime.
    fn run(program: impl Future<Output = Result<()>> + Send + 'static) -> Result<()> {
        let runtime = Runtime::new()?;
        runtime.block_on(runtime.spawn(program))?
    }

    /// Starts a task that calls actors.
    fn spawn(caller: impl Future<Output = u64> + Send + 'static) -> JoinHandle<u64> {
        tokio::spawn(caller)
    }

    fn new() -> Self;

    /// Starts an actor. Waits until it is running only if the library's usual start does so.
    fn start<R: Role<Self>>(&self, role: R) -> impl Future<Output = Self::Address<R>> + Send;

    fn ask<R: Role<Self>>(to: &Self::Address<R>, number: u64) -> impl Future<Output = u64> + Send;

    fn tell<R: Role<Self>>(
        to: &Self::Address<R>,
        message: R::Message,
    ) -> impl Future<Output = ()> + Send;
}

/// The state and the handler of an actor in a workload.
pub(super) trait Role<H: Host>: Sized + Send + 'static {
    type Message: Send + 'static;

    fn handle(&mut self, message: Self::Message, host: &H) -> impl Future<Output = Next> + Send;

    /// Handles an ask.
    fn answer(&mut self, number: u64) -> u64 {
        number
    }
}

/// The step of an actor after it has handled a message.
#[derive(PartialEq)]
pub(super) enum Next {
    Continue,
    Stop,
}
