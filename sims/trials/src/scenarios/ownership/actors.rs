//! The actors of the scenarios `ownership` and `sharding`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Reply};
use umbel_cluster::Node;
use umbel_ownership::{Entity, EntityContext};

use super::application::LOCK;
use super::{Event, PAUSE, Process, Stage};
use crate::mutant::Mutant;

/// The registered name of the [`Sink`].
pub(super) const SINK: &str = "sink";

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Signal {
    Tick,
    Ping(Reply<()>),
}

/// An owned actor that acts ten times a second.
#[derive(Clone)]
pub(super) struct Beacon {
    stage: Stage,
    node: Node,
    name: &'static str,
}

impl Beacon {
    pub(super) fn new(stage: &Stage, node: &Node, name: &'static str) -> Self {
        Self { stage: stage.clone(), node: node.clone(), name }
    }

    fn act(&self, epoch: u64) {
        self.stage.report(Event::Acts { name: self.name.to_owned(), epoch });
    }

    fn notify_sink(&self, epoch: u64) {
        for sink in self.node.discover::<Effect>(SINK) {
            let _ = sink.address.try_tell(Effect(self.name.to_owned(), epoch));
        }
    }
}

impl Actor for Beacon {
    type Message = Signal;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.send_interval(PAUSE, || Signal::Tick);
        self.handle(Signal::Tick, context).await
    }

    async fn handle(&mut self, signal: Signal, context: &mut Context<Self>) -> ActorResult {
        let epoch = context.epoch().ok_or("an owned actor has an epoch")?;
        let mutant = self.stage.mutant;
        self.act(if mutant == Some(Mutant::SameEpoch) && self.name != LOCK { 1 } else { epoch });
        if let Some(mutant @ (Mutant::Zombie | Mutant::NoFence)) = mutant {
            // A task has neither the lease nor the stamp of its actor.
            let beacon = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if mutant == Mutant::Zombie { beacon.act(epoch) } else { beacon.notify_sink(epoch) }
            });
        }
        match signal {
            Signal::Tick => self.notify_sink(epoch),
            // A planned move must wait for this answer.
            Signal::Ping(reply) => context.pipe_to_self(tokio::time::sleep(PAUSE), |()| {
                reply.send(());
                Signal::Tick
            }),
        }
        Ok(())
    }
}

/// An owned actor that fails at each start, with its name.
pub(super) struct Dud(pub(super) Stage, pub(super) String);

impl Actor for Dud {
    type Message = Signal;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        let epoch = context.epoch().ok_or("an owned actor has an epoch")?;
        self.0.report(Event::Fails { name: self.1.clone(), epoch });
        Err("a dud never starts".into())
    }

    async fn handle(&mut self, _: Signal, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

/// A message of an owned actor: its name and its epoch.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) struct Effect(String, u64);

/// A plain actor that receives the messages of all beacons.
pub(super) struct Sink(pub(super) Stage);

impl Actor for Sink {
    type Message = Effect;

    async fn handle(&mut self, Effect(name, epoch): Effect, _: &mut Context<Self>) -> ActorResult {
        self.0.report(Event::Effect { name, epoch });
        Ok(())
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Count {
    Add {
        sender: Process,
        number: u64,
    },
    Total(Reply<u64>),
    /// Makes a turn of this many milliseconds.
    #[message(since = "long turns")]
    Wait(u64),
}

/// An entity that counts its messages. It waits for a moment before some of them count.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counter {
    total: u64,
    #[serde(skip)]
    pub(super) stage: Option<Stage>,
}

impl Entity for Counter {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, message: Count, context: &mut EntityContext<'_, Self>) {
        let (stage, key) = (self.stage.as_ref().expect("the counter was prepared"), *context.key());
        let (epoch, total) = (context.epoch(), self.total);
        match message {
            Count::Add { sender, number } => {
                stage.report(Event::Counts { key, epoch, total, sender, number });
                if number.is_multiple_of(5) {
                    context
                        .wait(tokio::time::sleep(PAUSE / 5), |counter, (), _| counter.total += 1);
                } else {
                    self.total += 1;
                }
            }
            Count::Total(reply) => reply.send(total),
            Count::Wait(ms) => {
                context.wait(tokio::time::sleep(Duration::from_millis(ms)), |_, (), _| {})
            }
        }
    }
}
