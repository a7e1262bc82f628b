//! The interface between a workload and a library, so that each workload is written only once.

use crate::harness::Sample;
use crate::peer::measure;

/// A library that runs a [`Role`] as one of its own actors, with nothing configured.
pub(crate) trait Host: Sized + Send + Sync + 'static {
    type Address<R: Role<Self>>: Clone + Send + Sync + 'static;

    /// Runs one round on a new runtime.
    fn run(round: impl Future<Output = Sample> + Send + 'static) -> Sample {
        measure(round)
    }

    /// Prepares the library. The round calls this function before it starts its clock.
    fn new() -> Self;

    /// Starts an actor. Waits until it is running only if the library's usual start does so.
    fn start<R: Role<Self>>(&self, role: R) -> impl Future<Output = Self::Address<R>> + Send;

    fn tell<R: Role<Self>>(
        to: &Self::Address<R>,
        message: R::Message,
    ) -> impl Future<Output = ()> + Send;
}

/// The state and the handler of an actor in a workload.
pub(crate) trait Role<H: Host>: Sized + Send + 'static {
    type Message: Send + 'static;

    fn handle(&mut self, message: Self::Message, host: &H) -> impl Future<Output = Next> + Send;
}

/// The step of an actor after it has handled a message.
#[derive(PartialEq)]
pub(crate) enum Next {
    Continue,
    Stop,
}
