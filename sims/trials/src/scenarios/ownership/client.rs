//! The client of the scenarios of ownership. It neither votes nor runs owned actors, and
//! is of a newer version than the other nodes.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};
use umbel_actors::{Address, AskError, Message, Reply, Restart};
use umbel_cluster::Node;
use umbel_ownership::{Entities, Ownership, OwnershipError, Placed};
use umbel_sims::Host;

use super::actors::{Count, Counter, Signal};
use super::application::{BEACON, COUNTERS, Checked, DUD, KEYS, RESTARTS, SINGLETON, SPAWNED, sum};
use super::deadline::within;
use super::{History, PAUSE, Stage, Table, VOTERS, alarms, persist};
use crate::mutant::{HasMutant, Mutant};
use crate::scenarios::database::Database;

/// The next version of [`Signal`].
#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "Signal")]
enum Newer {
    Tick,
    Ping(Reply<()>),
    #[message(since = "2")]
    Rest,
}

/// A next version that breaks the rules.
#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "Signal")]
enum Shuffled {
    Ping(Reply<()>),
    Tick,
}

struct Client {
    host: Host,
    owned: Ownership,
    beacons: Vec<Address<Newer>>,
    counters: Entities<Counter>,
}

/// Checks that everything runs again after the faults.
pub(super) async fn after_faults(host: Host, node: Node, table: Table) -> Checked<()> {
    let (client, alarms, dud) = (OnceLock::new(), OnceLock::new(), OnceLock::new());
    let dud_at = Instant::now() + PAUSE * (node.system().random() % 70) as u32;
    let set_up = async {
        let started = Client::start(&host, &node, table).await;
        let client = client.get_or_init(|| started);
        let stage = Stage::simulated(&host);
        let _ = alarms.set(persist(&stage, || alarms::set(&host, &client.owned)).await);
        sleep_until(dud_at).await;
        let _ = dud.set(persist(&stage, || client.spawn_dud(node.system().random())).await);
    };
    let history = host.oracle::<History>();
    let checks = async {
        // A lease, and 3.5 s.
        within(&host, ("returns", 9), || async { ready(&client)?.ask_all().await.map(drop) }).await;
        within(&host, ("remembered", 10), || async { alarms::check(&host, ready(&alarms)?) }).await;
        let sessions = || async {
            let sessions = history.lock().sessions;
            require(sessions <= VOTERS.len() + 1, format!("the table has {sessions} sessions"))
        };
        within(&host, ("bounds", 10), sessions).await;
        let is_given_up = || async {
            let (name, dud) = ready(&dud)?;
            let tenures = history.lock().failures.get(name).map_or(0, |epochs| epochs.len());
            require(
                dud.is_gone() && tenures > RESTARTS as usize,
                format!("{name} has had {tenures} tenures"),
            )
        };
        within(&host, ("policy", 15), is_given_up).await;
    };
    tokio::join!(set_up, checks);
    Ok(())
}

/// Checks that no ask fails and no message is lost, until the shards rest after the faults.
pub(super) async fn without_losses(host: Host, node: Node, table: Table) -> Checked<()> {
    let (client, history) = (Client::start(&host, &node, table).await, host.oracle::<History>());
    let asks = async {
        loop {
            client.ask_all().await?;
            sleep(PAUSE).await;
        }
    };
    let total = tokio::select! {
        biased;
        failed = asks => failed,
        () = within(&host, ("moves-end", 30), || client.shards_rest()) => client.ask_all().await,
    };
    let mut history = history.lock();
    match (total, history.sent) {
        (Ok(total), sent) if total == sent => {}
        (Ok(total), sent) => {
            history.report("nothing-lost", format!("{total} of {sent} messages count"))
        }
        (Err(why), _) => history.report("nothing-lost", format!("an ask has failed: {why}")),
    }
    Ok(())
}

/// Gives each counter a turn of 2 s at a time of the world, and checks after the faults that all messages count.
pub(super) async fn with_long_turns(
    host: Host,
    node: Node,
    table: Table,
    at_ms: u64,
) -> Checked<()> {
    let (client, history) = (Client::start(&host, &node, table).await, host.oracle::<History>());
    sleep(Duration::from_millis(at_ms).saturating_sub(host.now())).await;
    for key in 0..KEYS {
        client.counters.tell(key, Count::Wait(2_000)).await?;
    }
    let all_count = || async {
        let total = client.ask_all().await?;
        let sent = history.lock().sent;
        require(total == sent, format!("{total} of {sent} messages count"))
    };
    within(&host, ("nothing-lost", 10), all_count).await;
    Ok(())
}

fn ready<T>(part: &OnceLock<T>) -> Checked<&T> {
    Ok(part.get().ok_or("the client is still starting")?)
}

fn require(holds: bool, otherwise: String) -> Checked<()> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

impl Client {
    async fn start(host: &Host, node: &Node, table: Table) -> Self {
        let stage = Stage::simulated(host);
        let database = Database::open(host).await;
        let builder = || table.builder(&database, node).probe(stage.clone());
        let owned = persist(&stage, || builder().start()).await;
        persist(&stage, || Self::find(host.clone(), owned.clone())).await
    }

    async fn find(host: Host, owned: Ownership) -> Checked<Self> {
        let is_mortal = host.mutant() == Some(Mutant::StaysDown);
        let restart = if is_mortal { Restart::Temporary } else { Restart::Transient };
        match owned.spawn(&BEACON, (), Placed::named(SPAWNED).restart(restart)).await {
            Ok(_) | Err(OwnershipError::Taken { .. }) => {}
            Err(why) => return Err(why.into()),
        }
        let mut beacons = Vec::new();
        for name in [SINGLETON, SPAWNED] {
            beacons.push(owned.find(name).await?.ok_or("a beacon is missing")?);
        }
        let counters = owned.find_entities(COUNTERS).await?.ok_or("the counters are missing")?;
        Ok(Self { host, owned, beacons, counters })
    }

    /// Spawns an actor that fails on every node. Each attempt needs a number of its own, because one
    /// without an answer may have had its effect.
    async fn spawn_dud(&self, number: u64) -> Checked<(String, Address<Signal>)> {
        let restarts = RESTARTS + u32::from(self.host.mutant() == Some(Mutant::Tireless));
        let name = format!("dud {number:x}");
        let placed = Placed::named(&name).intensity(restarts, Duration::from_secs(3600));
        Ok((name.clone(), self.owned.spawn(&DUD, name, placed).await?))
    }

    /// Asks every actor and entity. Returns the sum of the counters.
    async fn ask_all(&self) -> Checked<u64> {
        if self.host.mutant() == Some(Mutant::ShuffledVariants)
            && let Some(beacon) = self.owned.find(SINGLETON).await?
        {
            self.understood(beacon.ask(Shuffled::Ping).await)?;
        }
        for beacon in &self.beacons {
            // The holder drops this message, and must go on.
            beacon.tell(Newer::Rest).await?;
            self.understood(beacon.ask(Newer::Ping).await)?;
        }
        sum(&self.counters).await
    }

    fn understood(&self, answer: Result<(), AskError>) -> Checked<()> {
        if let Err(why @ AskError::Undecodable(_)) = &answer {
            self.host.oracle::<History>().lock().report("understood", why.to_string());
        }
        Ok(answer?)
    }

    /// Checks that each node has two or three of the eight shards, and keeps them for two seconds.
    async fn shards_rest(&self) -> Checked<()> {
        let (holders, mut loads) = (self.counters.holders(), BTreeMap::<_, usize>::new());
        for holder in holders.iter().flatten() {
            *loads.entry(&holder.node).or_default() += 1;
        }
        let is_balanced = loads.len() == 3 && loads.values().all(|load| (2..=3).contains(load));
        require(is_balanced, format!("the loads are {loads:?}"))?;
        sleep(20 * PAUSE).await;
        require(self.counters.holders() == holders, "shards still move".to_owned())
    }
}
