//! The actors of the scenarios `ownership` and `sharding`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Reply};
use umbel_cluster::Node;
use umbel_ownership::{Entity, EntityContext};

use super::PAUSE;
use super::history::{History, Process};
use crate::host::Host;
use crate::mutant::Mutant;

/// The registered name of the client's [`Sink`].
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
    host: Host,
    node: Node,
    name: &'static str,
}

impl Beacon {
    pub(super) fn new(host: &Host, node: &Node, name: &'static str) -> Self {
        Self { host: host.clone(), node: node.clone(), name }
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
        self.host.note(format_args!("{} starts under epoch {:?}", self.name, context.epoch()));
        context.send_interval(PAUSE, || Signal::Tick);
        self.handle(Signal::Tick, context).await
    }

    async fn handle(&mut self, signal: Signal, context: &mut Context<Self>) -> ActorResult {
        let epoch = context.epoch().ok_or("an owned actor has an epoch")?;
        let mutant = self.host.mutant();
        act(&self.host, self.name, if mutant == Some(Mutant::SameEpoch) { 1 } else { epoch });
        if let Some(mutant @ (Mutant::Zombie | Mutant::NoFence)) = mutant {
            // A task has neither the lease nor the stamp of its actor.
            let beacon = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if mutant == Mutant::Zombie {
                    act(&beacon.host, beacon.name, epoch)
                } else {
                    beacon.notify_sink(epoch)
                }
            });
        }
        match signal {
            Signal::Tick => self.notify_sink(epoch),
            Signal::Ping(reply) => reply.send(()),
        }
        Ok(())
    }
}

/// A message of an owned actor: its name and its epoch.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) struct Effect(String, u64);

/// A plain actor that receives the messages of all beacons.
pub(super) struct Sink(pub(super) Host);

impl Actor for Sink {
    type Message = Effect;

    async fn handle(&mut self, Effect(name, epoch): Effect, _: &mut Context<Self>) -> ActorResult {
        self.0.oracle::<History>().lock().applies(name, epoch);
        Ok(())
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Count {
    Add { sender: Process, number: u64 },
    Total(Reply<u64>),
}

/// An entity that counts its messages. It waits for a moment before some of them count.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counter {
    total: u64,
    #[serde(skip)]
    pub(super) host: Option<Host>,
}

impl Entity for Counter {
    type Key = u64;
    type Message = Count;

    fn handle(&mut self, message: Count, context: &mut EntityContext<'_, Self>) {
        let (host, key) = (self.host.as_ref().expect("the counter was prepared"), *context.key());
        act(host, &format!("entity {key}"), context.epoch());
        match message {
            Count::Add { sender, number } => {
                host.oracle::<History>().lock().receives(key, sender, number);
                if number.is_multiple_of(5) {
                    context
                        .wait(tokio::time::sleep(PAUSE / 5), |counter, (), _| counter.total += 1);
                } else {
                    self.total += 1;
                }
            }
            Count::Total(reply) => reply.send(self.total),
        }
    }
}

fn act(host: &Host, name: &str, epoch: u64) {
    host.oracle::<History>().lock().acts(name, epoch, (host.number(), host.life()));
}
