//! A tokio task with a channel.

use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::harness::Latencies;
use crate::peer::{Peer, Tally};

#[derive(Clone)]
pub(crate) struct Tokio(tokio::sync::mpsc::UnboundedSender<Note>);

/// A tokio channel with the capacity of umbel's mailbox.
#[derive(Clone)]
pub(crate) struct Bounded(tokio::sync::mpsc::Sender<Note>);

enum Note {
    Tell(Option<Instant>),
    Ask(u64, oneshot::Sender<u64>),
    Report(oneshot::Sender<Latencies>),
}

fn take(note: Note, tally: &mut Tally) {
    match note {
        Note::Tell(timed) => tally.count(timed),
        Note::Ask(number, reply) => reply.send(number + 1).expect("the caller waits"),
        Note::Report(reply) => {
            let _ = reply.send(tally.report());
        }
    }
}

impl Peer for Tokio {
    type Environment = ();

    fn environment() {}

    /// Returns when the task is running, as the starts of the other peers do.
    async fn start((): &()) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (started, runs) = oneshot::channel();
        tokio::spawn(async move {
            let mut tally = Tally::default();
            started.send(()).expect("the starter waits");
            while let Some(note) = receiver.recv().await {
                take(note, &mut tally);
            }
        });
        runs.await.expect("it starts");
        Self(sender)
    }

    async fn tell(&self, timed: Option<Instant>) {
        self.0.send(Note::Tell(timed)).expect("the actor is running");
    }

    async fn ask(&self, number: u64) -> u64 {
        let (reply, answer) = oneshot::channel();
        self.0.send(Note::Ask(number, reply)).expect("the actor is running");
        answer.await.expect("it answers")
    }

    async fn report(&self) -> Latencies {
        let (reply, report) = oneshot::channel();
        self.0.send(Note::Report(reply)).expect("the actor is running");
        report.await.expect("it answers")
    }

    async fn end((): (), _: Vec<Self>) {}
}

impl Peer for Bounded {
    type Environment = ();

    fn environment() {}

    async fn start((): &()) -> Self {
        let (sender, mut receiver) = mpsc::channel(umbel_actors::MAILBOX_CAPACITY);
        tokio::spawn(async move {
            let mut tally = Tally::default();
            while let Some(note) = receiver.recv().await {
                take(note, &mut tally);
            }
        });
        Self(sender)
    }

    async fn tell(&self, timed: Option<Instant>) {
        self.0.send(Note::Tell(timed)).await.expect("the actor is running");
    }

    async fn ask(&self, number: u64) -> u64 {
        let (reply, answer) = oneshot::channel();
        self.0.send(Note::Ask(number, reply)).await.expect("the actor is running");
        answer.await.expect("it answers")
    }

    async fn report(&self) -> Latencies {
        let (reply, report) = oneshot::channel();
        self.0.send(Note::Report(reply)).await.expect("the actor is running");
        report.await.expect("it answers")
    }

    async fn end((): (), _: Vec<Self>) {}
}
