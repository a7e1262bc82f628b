//! A raise of the table's format under faults, while nodes declare kinds and change settings.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel::Node;
use umbel::durable::StoreLog;
use umbel_grants::{Command, Grants};
use umbel_ownership::__private::probe::{Probe, Safeguard};
use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::{Kind, Ownership};
use umbel_sims::Faults;
use umbel_sims::Host;
use umbel_sims::World;

use crate::sweep;

const PAUSE: Duration = Duration::from_millis(200);

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

struct Idle;

#[umbel::actor(remote)]
impl Idle {
    pub fn ping(&self) {}
}

/// The first copy of the table at each index, and the first broken rule.
#[derive(Default)]
struct Copies {
    tables: BTreeMap<u64, Grants>,
    violation: Option<String>,
}

#[derive(Debug)]
struct Witness(Host);

impl Probe for Witness {
    fn applied(&self, table: &Grants, _: Option<Command>) {
        self.applied_v2(table);
    }

    fn applied_v2(&self, table: &Grants) {
        let copies = self.0.oracle::<Copies>();
        let Copies { tables, violation } = &mut *copies.lock();
        let mut offers = BTreeMap::new();
        let has_rivals = table.sessions().values().any(|session| {
            let node = &session.enrolment.node.name;
            let mut kinds = session.kinds.iter().filter(|it| !it.is_label());
            kinds.any(|kind| *offers.entry(kind).or_insert(node) != node)
        });
        if has_rivals {
            violation.get_or_insert(format!("a kind has two types: {table:?}"));
        }
        if tables.entry(table.index()).or_insert_with(|| table.clone()) != table {
            violation.get_or_insert(format!("two copies differ at {}", table.index()));
        }
    }

    fn voter(&self, _: Progress) {}

    fn planned(&self, _: &Grants, _: &mut Vec<Command>) {}

    fn omits(&self, _: Safeguard) -> bool {
        false
    }
}

async fn until_ok<T, E, F: Future<Output = Result<T, E>>>(step: impl Fn() -> F) -> T {
    loop {
        if let Ok(value) = step().await {
            return value;
        }
        sleep(PAUSE).await;
    }
}

/// Joins a cluster with voters, or for an odd seed one with a shared log.
async fn join(host: &Host, node: &Node, seed: u64) -> Ownership {
    until_ok(|| {
        let builder = Ownership::builder(node).probe(Witness(host.clone()));
        match seed % 2 {
            0 => builder.start(),
            _ => builder.shared_log(StoreLog::new(host.store())).start(),
        }
    })
    .await
}

/// Competes for kinds, with another type on each node.
async fn compete(host: Host, node: Node, seed: u64) {
    let owned = join(&host, &node, seed).await;
    for name in "abcdefghijklmnopqrstuvwxyz".matches(char::is_alphabetic) {
        let _ = match host.number() {
            0 => owned.offer(&Kind::new(name), |_: u8| Idle).await,
            1 => owned.offer(&Kind::new(name), |_: u16| Idle).await,
            _ => owned.offer(&Kind::new(name), |_: u32| Idle).await,
        };
        sleep(PAUSE).await;
    }
}

async fn operate(host: Host, node: Node, seed: u64) -> Checked<()> {
    let owned = join(&host, &node, seed).await;
    sleep(PAUSE * (node.system().random() % 20) as u32).await;
    tokio::join!(until_ok(|| owned.pause_balancing()), until_ok(|| owned.raise_format(2)));
    host.wait_for_end_of_faults().await;
    // Each node shows its copy after this command.
    until_ok(|| owned.set_voter_count(3)).await;
    sleep(PAUSE).await;
    assert_eq!((owned.format(), owned.is_balancing_paused()), (2, true));
    Ok(())
}

#[test]
fn a_raise_under_faults_keeps_the_copies_equal_the_types_apart_and_the_settings() {
    for seed in sweep::seeds(umbel_testkit::size(10, 30)) {
        let world = World::new(seed).strict().nodes(3, move |host: Host| async move {
            let node = host.node().start().await?;
            let (system, competing) = (node.system().clone(), compete(host, node.clone(), seed));
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = system.stopped() => {}
                    () = competing => {}
                }
            });
            Checked::Ok(node)
        });
        let world =
            world.workload(move |host, node| operate(host, node, seed)).faults(Faults::Random(5));
        let world = world.invariant("table", |snapshot| {
            snapshot.oracle::<Copies>().lock().violation.clone().map_or(Ok(()), Err)
        });
        let outcome = world.run_once();
        assert!(outcome.ok, "{outcome}");
    }
}
