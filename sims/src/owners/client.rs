//! The client of the scenarios `ownership` and `sharding`. It neither votes nor runs owned actors.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use umbel_actors::{Address, Restart};
use umbel_cluster::Node;
use umbel_ownership::{Entities, Ownership, OwnershipError, Placed};

use super::actors::{Count, Counter, SINK, Signal, Sink};
use super::history::History;
use super::{BEACON, COUNTERS, KEYS, PAUSE, SINGLETON, SPAWNED, persist};
use crate::host::Host;
use crate::mutant::Mutant;

/// Time after the faults within which all actors answer, and the shards are balanced. Links can take
/// half of it to return.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

struct Client {
    beacons: Vec<Address<Signal>>,
    counters: Entities<Counter>,
}

/// Checks that everything answers after the faults.
pub(super) async fn after_faults(host: Host, node: Node) -> Checked<()> {
    let client = Client::start(&host, &node).await?;
    host.wait_for_end_of_faults().await;
    if timeout(SETTLED_WITHIN, persist(&host, || client.ask_all())).await.is_err() {
        let what = format!("not all actors answer: {:?}", client.ask_all().await);
        host.oracle::<History>().lock().report("returns", what);
    }
    Ok(())
}

/// Checks that no ask fails and no message is lost, until the shards are balanced after the faults.
pub(super) async fn without_losses(host: Host, node: Node) -> Checked<()> {
    let (client, history) = (Client::start(&host, &node).await?, host.oracle::<History>());
    let mut faults_at = Instant::now();
    loop {
        if !host.faults_are_over() {
            faults_at = Instant::now();
        }
        let is_done = faults_at.elapsed() > 10 * PAUSE && client.is_balanced();
        let total = client.ask_all().await;
        let sent = history.lock().sent;
        let (invariant, what) = match total {
            Err(why) => ("nothing-lost", format!("an ask has failed: {why}")),
            Ok(total) if is_done && total == sent => return Ok(()),
            Ok(total) if is_done => ("nothing-lost", format!("{total} of {sent} messages count")),
            Ok(_) if faults_at.elapsed() > SETTLED_WITHIN => {
                ("moves-end", format!("the shards are on {:?}", client.counters.holders()))
            }
            Ok(_) => {
                sleep(PAUSE).await;
                continue;
            }
        };
        history.lock().report(invariant, what);
        return Ok(());
    }
}

impl Client {
    async fn start(host: &Host, node: &Node) -> Checked<Self> {
        node.register(SINK, &node.system().start(Sink(host.clone())).await?).await?;
        let owned = Ownership::builder(node).voters(["n0", "n1", "n2"]).start().await?;
        Ok(persist(host, || Self::find(host, &owned)).await)
    }

    async fn find(host: &Host, owned: &Ownership) -> Checked<Self> {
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
        Ok(Self { beacons, counters })
    }

    /// Asks every actor and entity. Returns the sum of the counters.
    async fn ask_all(&self) -> Checked<u64> {
        for beacon in &self.beacons {
            beacon.ask(Signal::Ping).await?;
        }
        let mut sum = 0;
        for key in 0..KEYS {
            sum += self.counters.ask(key, Count::Total).await?;
        }
        Ok(sum)
    }

    /// Returns whether each of the three nodes has two or three of the eight shards.
    fn is_balanced(&self) -> bool {
        let mut loads = BTreeMap::<_, usize>::new();
        for holder in self.counters.holders().into_iter().flatten() {
            *loads.entry(holder.node).or_default() += 1;
        }
        loads.len() == 3 && loads.values().all(|load| (2..=3).contains(load))
    }
}
