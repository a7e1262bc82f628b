//! The leases of whole nodes under short cuts, and under cuts from the leader alone.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};
use umbel::cluster::NodeConfig;
use umbel::{Actor, ActorResult, Context, Message, Reply};
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Host, NetworkFault, Plan, Planned, World};

/// The voters. `n0` is their first leader.
const VOTERS: [&str; 3] = ["n0", "n1", "n2"];

/// The machine that does not vote.
const OTHER: usize = 3;

/// The time by which every node holds its name.
const READY_MS: u64 = 3_000;

type Checked<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The result of the script of each machine.
#[derive(Default)]
struct Results(BTreeMap<usize, Result<(), String>>);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Ping(Reply<()>);

struct Echo;

impl Actor for Echo {
    type Message = Ping;

    async fn handle(&mut self, Ping(reply): Ping, _: &mut Context<Self>) -> ActorResult {
        reply.send(());
        Ok(())
    }
}

/// A node that holds a name of its own.
#[derive(Clone)]
struct Member {
    number: usize,
    owned: Ownership,
    since: Instant,
}

impl Member {
    async fn at(&self, ms: u64) {
        sleep_until(self.since + Duration::from_millis(ms)).await;
    }

    /// Checks that `n0` leads, and that it decides a claim without a delay.
    async fn claims(&self, name: &str) -> Checked {
        let name = format!("{name} of n{}", self.number);
        timeout(Duration::from_millis(200), self.owned.claim(&name, Echo)).await??;
        let known = (self.owned.leader(), self.owned.voters());
        let is_right = known.0.as_deref() == Some("n0") && known.1 == VOTERS;
        if is_right { Ok(()) } else { Err(format!("the node knows {known:?}").into()) }
    }
}

/// The settings of a run.
#[derive(Clone, Copy, Default)]
struct Trial {
    seed: u64,
    /// The lease of every node, instead of the default.
    lease: Option<Duration>,
    /// The `silence_max` of every node, instead of the default.
    silence_max: Option<Duration>,
    /// The time at which [`OTHER`] starts its ownership.
    other_starts_ms: u64,
    ends_ms: u64,
}

impl Trial {
    /// Runs `script` on each node, and checks that each has its first claimed actor at the end.
    fn keeps_leases<F>(self, faults: impl Into<Plan>, script: fn(Member) -> F)
    where
        F: Future<Output = Checked> + Send + 'static,
    {
        let program = move |host: Host| async move {
            let (since, mut node) = (Instant::now(), host.node());
            if let Some(silence_max) = self.silence_max {
                let mut config = NodeConfig::default();
                config.peers.silence_max = silence_max;
                node = node.config(config);
            }
            let (node, number) = (node.start().await?, host.number());
            let mut builder = Ownership::builder(&node).voters(VOTERS);
            if let Some(lease) = self.lease {
                builder = builder.lease(lease);
            }
            let storage = host.storage();
            let work = async move {
                if number == OTHER {
                    sleep_until(since + Duration::from_millis(self.other_starts_ms)).await;
                } else {
                    builder = builder.storage(storage);
                }
                let member = Member { number, owned: builder.start().await?, since };
                let kept = member.owned.claim(&format!("n{number}"), Echo).await?;
                script(member.clone()).await?;
                if since.elapsed() > Duration::from_millis(self.ends_ms) {
                    return Err(format!("the script took until {:?}", since.elapsed()).into());
                }
                member.at(self.ends_ms).await;
                Checked::Ok(kept.ask(Ping).await?)
            };
            tokio::spawn(async move {
                let result = work.await.map_err(|why| why.to_string());
                host.oracle::<Results>().lock().0.insert(number, result);
            });
            Checked::Ok(node)
        };
        let world = World::new(self.seed).strict().nodes(OTHER + 1, program);
        let world = world.lasts(Duration::from_millis(self.ends_ms + 500));
        let world = world.finally("leases-are-kept", |snapshot| {
            let results = snapshot.oracle::<Results>().lock().0.clone();
            let passed = results.values().filter(|it| it.is_ok()).count();
            if passed == OTHER + 1 { Ok(()) } else { Err(format!("{results:?}")) }
        });
        let outcome = world.plan(faults.into()).run_once();
        assert!(outcome.ok, "{outcome}");
    }
}

fn cut(at_ms: u64, (from, to): (usize, usize), ms: u64) -> Planned {
    Planned { at_ms, fault: Fault::Cut { from, to, ms } }
}

/// Returns the cuts between a node and the leader: of both directions, and of each one alone.
fn cuts_from_leader(node: usize, ms: u64) -> [Plan; 3] {
    let [out, back] =
        [(node, 0), (0, node)].map(|(from, to)| NetworkFault::OneWayCut { from, to, ms });
    [NetworkFault::PairCut { a: 0, b: node, ms }, out, back].map(|it| Plan::new().at(READY_MS, it))
}

/// Makes requests while the dead link counts as up, and after it has closed.
async fn requests_during_the_cut(member: Member) -> Checked {
    member.at(READY_MS).await;
    timeout(Duration::from_secs(1), member.owned.holder("n0")).await??.ok_or("n0 has no name")?;
    for ms in [2_000, 7_000] {
        member.at(READY_MS + ms).await;
        member.claims(&format!("after {ms} ms")).await?;
    }
    Ok(())
}

#[test]
fn a_node_that_is_cut_from_the_leader_alone_goes_on_through_a_voter() {
    for faults in cuts_from_leader(OTHER, 8_000) {
        Trial { ends_ms: 11_000, ..Trial::default() }.keeps_leases(faults, requests_during_the_cut);
    }
}

#[test]
fn a_voter_that_is_cut_from_the_leader_alone_goes_on_and_does_not_depose_it() {
    for faults in cuts_from_leader(2, 8_000) {
        Trial { ends_ms: 11_000, ..Trial::default() }.keeps_leases(faults, requests_during_the_cut);
    }
}

#[test]
fn the_shortest_lease_lasts_until_a_relay_is_found() {
    let [faults, ..] = cuts_from_leader(OTHER, 3_000);
    let trial = Trial { lease: Some(Duration::from_secs(1)), ends_ms: 6_000, ..Trial::default() };
    trial.keeps_leases(faults, |_| async { Ok(()) });
}

#[test]
fn a_node_that_has_never_heard_the_leader_starts_and_is_given_a_singleton() {
    let faults = Plan::new().at(0, NetworkFault::PairCut { a: 0, b: OTHER, ms: 7_000 });
    let trial = Trial { other_starts_ms: READY_MS, ends_ms: 6_500, ..Trial::default() };
    trial.keeps_leases(faults, |member| async move {
        if member.number == OTHER {
            let only_here = member.owned.singleton("only here", || Echo).await?;
            only_here.ask_within(Duration::from_secs(2), Ping).await?;
        }
        Ok(())
    });
}

#[test]
fn when_a_relay_fails_another_one_takes_over_and_then_the_direct_path() {
    // The first relay is one of two, so each fails in turn. At last only the leader is left.
    let cuts = [(3_000, 0, 6_000), (5_000, 1, 1_900), (7_000, 2, 1_900)];
    let cuts = cuts.into_iter().chain([(15_000, 1, 1_000), (15_000, 2, 1_000)]);
    let faults: Vec<_> = cuts.map(|(at_ms, voter, ms)| cut(at_ms, (OTHER, voter), ms)).collect();
    Trial { ends_ms: 16_000, ..Trial::default() }.keeps_leases(faults, |member| async move {
        for ms in [4_800, 6_500, 8_500, 15_100] {
            member.at(ms).await;
            member.claims(&format!("at {ms} ms")).await?;
        }
        Ok(())
    });
}

/// Returns the outages of a machine's connections after a cut: TCP resumes them one by one. In even
/// rounds, all take the longest time.
fn outages(at_ms: u64, node: usize, longest_ms: u64, round: u64) -> Vec<Planned> {
    let paths = (0..=OTHER).filter(|peer| *peer != node).flat_map(|it| [(node, it), (it, node)]);
    let earlier = |place: u64| round % 2 * ((place + round) % 6) * 300;
    paths.zip(0..).map(|(path, place)| cut(at_ms, path, longest_ms - earlier(place))).collect()
}

#[test]
fn with_the_default_lease_an_outage_of_4_s_of_any_machine_costs_no_lease() {
    for (node, round) in [(0, 0), (0, 1), (0, 4), (1, 3), (OTHER, 2)] {
        // The rounds begin at different times between two renewals.
        let faults = outages(READY_MS + 200 * round, node, 4_000, round);
        // Only the lease is at its limit here.
        let silence_max = Some(Duration::from_secs(8));
        let trial = Trial { seed: round, silence_max, ends_ms: 10_000, ..Trial::default() };
        trial.keeps_leases(faults, |_| async { Ok(()) });
    }
}

#[test]
fn the_settings_of_the_guide_survive_a_cut_of_the_leader_or_of_another_node() {
    for (ms, seconds) in [(2_000, None), (5_000, Some([10, 8])), (10_000, Some([20, 15]))] {
        for (seed, node) in [0, OTHER].into_iter().enumerate() {
            let seed = seed as u64;
            let [lease, silence_max] =
                [0, 1].map(|at| seconds.map(|it| Duration::from_secs(it[at])));
            let faults = Plan::new().at(READY_MS + 300 * seed, NetworkFault::HostCut { node, ms });
            let ends_ms = READY_MS + 1_000 * seconds.map_or(6, |[lease, _]| lease);
            let trial = Trial { seed, lease, silence_max, ends_ms, ..Trial::default() };
            trial.keeps_leases(faults, |_| async { Ok(()) });
        }
    }
}
