//! Death watch: notification when an actor ends, with the reason.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::error::exit::Exit;

/// A future that resolves with the reason when the watched incarnation of an actor has ended.
///
/// A restarted actor is a new incarnation: watch the address again for its end. Dropping the future
/// ends the watch.
#[derive(Debug)]
#[must_use = "a watch does nothing unless it is awaited"]
pub struct Watch {
    ended: oneshot::Receiver<Exit>,
    otherwise: Exit,
}

impl Watch {
    /// Returns a watch of the actor that `find` is still looking for.
    pub(crate) fn deferred(
        runtime: &Handle,
        find: impl Future<Output = Option<Self>> + Send + 'static,
    ) -> Self {
        let (mut ended, exit) = oneshot::channel();
        let wait = async move {
            let found = async { Some(find.await?.await) };
            tokio::select! {
                biased;
                () = ended.closed() => {}
                exit = found => drop(ended.send(exit.unwrap_or(Exit::NoSuchActor))),
            }
        };
        crate::runtime::task::spawn_on(runtime, Box::pin(wait));
        Self::new(exit, Exit::NoSuchActor)
    }

    /// Creates a watch that resolves with the value from `ended`, or with `otherwise` if its sender
    /// is dropped.
    pub fn new(ended: oneshot::Receiver<Exit>, otherwise: Exit) -> Self {
        Self { ended, otherwise }
    }

    pub(crate) fn ended(exit: Exit) -> Self {
        let (sender, ended) = oneshot::channel();
        drop(sender);
        Self { ended, otherwise: exit }
    }
}

/// The watches of an address that leads to no actor yet. They begin before a sender can find the actor.
#[derive(Default)]
pub(crate) struct EarlyWatches(Vec<oneshot::Sender<Watch>>);

impl EarlyWatches {
    /// Adds a watch. The receiver gets it when it has begun.
    pub(crate) fn add(&mut self) -> oneshot::Receiver<Watch> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|watcher| !watcher.is_closed());
            self.0.reserve(self.0.len());
        }
        let (watcher, begun) = oneshot::channel();
        self.0.push(watcher);
        begun
    }

    /// Begins all watches that are still awaited.
    pub(crate) fn begin(self, watch: impl Fn() -> Watch) {
        for watcher in self.0.into_iter().filter(|watcher| !watcher.is_closed()) {
            let _ = watcher.send(watch());
        }
    }
}

impl Future for Watch {
    type Output = Exit;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Exit> {
        Pin::new(&mut self.ended)
            .poll(cx)
            .map(|sender| sender.unwrap_or_else(|_| self.otherwise.clone()))
    }
}
