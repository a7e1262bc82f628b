//! The program on each host.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use umbel::cluster::{ClusterDirectory, MemberChange};
use umbel::ownership::Ownership;
use umbel::services::{self, Handle, Method, Methods, Service, ServiceHost, ServiceManager};
use umbel::{Actor, ActorResult, Address, AskError, Context, Message, Node, Reply};

use crate::Result;
use crate::event::{Event, Failure, Host, Order, Probe, Serial, now};
use crate::reporting::{Identity, attach, report, watch_lag};

/// Each host has its own network, so all use the same port.
const PORT: u16 = 7000;
const JOIN_WITHIN: Duration = Duration::from_secs(60);
const RESOLVE_WITHIN: Duration = Duration::from_secs(1);
const LEAVE_WITHIN: Duration = Duration::from_secs(10);
/// The pause between two publications, calls, or asks of the singleton.
pub(crate) const PAUSE: Duration = Duration::from_millis(250);

#[derive(Args)]
pub(crate) struct NodeArguments {
    #[command(flatten)]
    identity: Identity,
    ip: String,
    /// The version of the program.
    release: String,
    /// The pause between two asks of one peer.
    pause_ms: u64,
}

/// The state that the orders of the trial have led to.
#[derive(Default)]
struct Load {
    rests: bool,
    leaves: bool,
    padding: BTreeMap<Probe, usize>,
}

impl Load {
    fn obey(&mut self, me: Host, order: Order) {
        match order {
            Order::Pad(peer, bytes) => _ = self.padding.insert(Probe::Ask(peer), bytes),
            Order::PadPublications(bytes) => _ = self.padding.insert(Probe::Topic(me), bytes),
            Order::Rest => self.rests = true,
            Order::Resume => self.rests = false,
            Order::Leave => self.leaves = true,
        }
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Work {
    Tell(Serial),
    Ask(Serial, String, Reply<()>),
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Publication(Serial, String);

struct Worker;

impl Actor for Worker {
    type Message = Work;

    async fn handle(&mut self, work: Work, _: &mut Context<Self>) -> ActorResult {
        let (Work::Tell(serial) | Work::Ask(serial, ..)) = &work;
        report(&Event::Handled(*serial));
        if let Work::Ask(_, _, reply) = work {
            reply.send(());
        }
        Ok(())
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Ping;

impl Method for Ping {
    const NAME: &'static str = "ping";
    const IDEMPOTENT: bool = true;
    type Answer = ();
}

struct Pinged;

impl Service for Pinged {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Ping>()
    }
}

impl Handle<Ping> for Pinged {
    async fn handle(&self, _: Ping, _: &services::CallContext) -> Result<(), services::Failure> {
        Ok(())
    }
}

/// The source of one probe's messages.
struct Rounds {
    last: Serial,
    pause: Duration,
    load: watch::Receiver<Load>,
}

impl Rounds {
    /// Waits for the next round, and returns its padding.
    async fn next(&mut self) -> String {
        tokio::time::sleep(self.pause).await;
        let load = self.load.wait_for(|load| !load.rests).await;
        let bytes = load.ok().and_then(|load| load.padding.get(&self.last.probe).copied());
        "x".repeat(bytes.unwrap_or(0))
    }

    fn serial(&mut self) -> Serial {
        self.last.number += 1;
        self.last
    }
}

/// Runs a node until it is ordered to leave, or until its standard input ends.
pub(crate) async fn run(arguments: NodeArguments) -> Result<()> {
    let (orders, mut load) = watch::channel(Load::default());
    let identity = arguments.identity;
    let me = identity.host();
    attach(move |order| orders.send_modify(|load| load.obey(me, order)))?;

    let seeds = Host::SEEDS.into_iter().filter(|seed| *seed != me);
    let node = identity
        .node()?
        .version(arguments.release)
        .listen(format!("0.0.0.0:{PORT}"))
        .advertise(format!("{}:{PORT}", arguments.ip))
        .join(seeds.map(|seed| format!("{}:{PORT}", seed.ip())))
        .start()
        .await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(watch_members(node.clone()));
    let worker = node.system().start(Worker).await?;
    node.register(&format!("worker-{me}"), &worker).await?;
    let topic = node.topic::<Publication>("publications")?;
    let mut subscription = topic.subscribe()?;
    tasks.spawn(async move {
        while let Some(Publication(serial, _)) = subscription.recv().await {
            let missed = subscription.missed() + subscription.lost();
            report(&Event::Received { serial, missed });
        }
    });
    let services =
        ServiceManager::builder(node.system()).directory(ClusterDirectory::new(&node)).build();
    let _instance = if Host::SERVERS.contains(&me) {
        services.start(ServiceHost::new("pinged", || Pinged)).await?
    } else {
        None
    };
    let ownership = Ownership::builder(&node)
        .voters(Host::ALL.map(|host| host.to_string()))
        .storage(Arc::new(identity.disk().await?))
        .start()
        .await?;
    let singleton = ownership.singleton("singleton", || Worker).await?;
    if !node.wait_for_peers(Host::ALL.len() - 1, JOIN_WITHIN).await {
        return Err("the node is not linked with all others".into());
    }
    report(&Event::Ready(format!("{:?}", node.id())));

    let rounds = |probe, pause| Rounds {
        last: Serial { process: identity.process, probe, number: 0 },
        pause,
        load: load.clone(),
    };
    for peer in me.others() {
        let pause = Duration::from_millis(arguments.pause_ms);
        tasks.spawn(ask_peer(node.clone(), peer, rounds(Probe::Ask(peer), pause)));
    }
    tasks.spawn(ask_singleton(singleton, rounds(Probe::Singleton, PAUSE)));
    tasks.spawn(watch_lag(Event::Lag));
    tasks.spawn(watch_leader(ownership.clone()));
    let (service, mut calls) = (services.service("pinged"), rounds(Probe::Service, PAUSE));
    tasks.spawn(async move {
        loop {
            calls.next().await;
            let call = async { service.call(Ping).await.map_err(|why| failure(why, false)) };
            attempt(calls.serial(), call).await;
        }
    });
    let mut publications = rounds(Probe::Topic(me), PAUSE);
    tasks.spawn(async move {
        loop {
            let padding = publications.next().await;
            if let Err(why) = topic.publish(Publication(publications.serial(), padding)).await {
                eprintln!("cannot publish: {why}");
            }
        }
    });

    load.wait_for(|load| load.leaves).await?;
    tasks.shutdown().await;
    node.leave(LEAVE_WITHIN).await;
    Ok(())
}

fn failure(why: impl ToString, was_not_handled: bool) -> Failure {
    Failure { text: why.to_string(), was_not_handled }
}

async fn attempt(serial: Serial, request: impl Future<Output = Result<(), Failure>>) {
    let began = now();
    let failure = request.await.err();
    report(&Event::Tried { serial, began, failure });
}

async fn ask(worker: &Address<Work>, serial: Serial, padding: String) -> Result<(), Failure> {
    let answer = worker.ask(|reply| Work::Ask(serial, padding, reply)).await;
    answer.map_err(|why: AskError| failure(&why, why.was_not_handled()))
}

async fn ask_peer(node: Node, peer: Host, mut rounds: Rounds) {
    let name = format!("worker-{peer}");
    loop {
        let padding = rounds.next().await;
        let (told, asked) = (rounds.serial(), rounds.serial());
        let request = async {
            let worker = node.resolve_within::<Work>(RESOLVE_WITHIN, &name).await;
            let worker = worker.map_err(|why| failure(why, true))?;
            // With two messages on their way, one of them could overtake the other.
            worker.tell(Work::Tell(told)).await.map_err(|why| failure(why, true))?;
            ask(&worker, asked, padding).await
        };
        attempt(asked, request).await;
    }
}

async fn ask_singleton(singleton: Address<Work>, mut rounds: Rounds) {
    loop {
        let padding = rounds.next().await;
        let serial = rounds.serial();
        attempt(serial, ask(&singleton, serial, padding)).await;
    }
}

async fn watch_members(node: Node) {
    let mut members = node.watch_members();
    loop {
        let changed = match members.changed().await {
            MemberChange::Is(member) => vec![member],
            MemberChange::Refreshed(members) => members,
            MemberChange::Renewed(id) => {
                report(&Event::Renewed(format!("{id:?}")));
                continue;
            }
            _ => continue,
        };
        for down in changed.iter().filter(|it| it.state.is_over()) {
            let id = &down.member.node;
            if let Some(host) = Host::named(id.name.as_str()) {
                report(&Event::Down(host, format!("{id:?}")));
            }
        }
    }
}

async fn watch_leader(ownership: Ownership) {
    let mut known = None;
    loop {
        let leader = ownership.leader().and_then(|name| Host::named(&name));
        if std::mem::replace(&mut known, leader) != leader {
            report(&Event::Leader(leader));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
