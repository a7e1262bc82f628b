//! Calls of durable actors whose holders die. The store is down meanwhile, so each call waits on its holder.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::Node;
use umbel::actors::tracing::instrument::WithSubscriber;
use umbel::durable::{DurableError, Durables, Failure, Turn};
use umbel::methods::Error;
use umbel::ownership::Ownership;
use umbel_sims::{Fault, Host, Operation, Plan, StoreFault, World};

const KEYS: usize = 24;

/// The time of the calls. The shards are spread over the machines 3 to 5 by then.
const CALLS_MS: u64 = 16_000;

/// The duration of the outage, and of each death.
const OUTAGE_MS: u64 = 9_000;

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    pub fn count(&self) -> u64 {
        self.0
    }

    pub fn holder(&self, turn: &mut Turn<Self>) -> String {
        turn.system().name().into()
    }
}

/// The calls of one actor, which begin together.
#[derive(Debug)]
struct Calls {
    first_holder: String,
    read: Result<u64, Error>,
    write_with_id: Result<u64, Error>,
    read_with_turn: Result<String, Error>,
    /// The count after the faults.
    count: u64,
    /// The log of the caller.
    log: String,
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

async fn start(host: Host, seen: Arc<Mutex<Vec<Calls>>>) -> Result<Node, Failure> {
    let node = host.node().start().await?;
    let started = node.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            Err(why) = work(&host, &node, &seen) => host.note(why),
        }
    });
    Ok(started)
}

async fn work(host: &Host, node: &Node, seen: &Mutex<Vec<Calls>>) -> Result<(), Failure> {
    let owned = Ownership::builder(node).voters(["n0"]).storage(host.storage()).start().await?;
    let durables = Durables::start(&owned, host.store()).await?;
    if host.number() >= 3 {
        durables.run::<Counter>().await?;
    } else if host.number() == 1 {
        let counters = durables.actors::<Counter>();
        let all = (0..KEYS).map(|key| call(host, counters.get(key.to_string())));
        let all = join_all(all).await;
        *seen.lock() = all;
    }
    std::future::pending().await
}

async fn call(host: &Host, counter: CounterRef) -> Calls {
    let until = |ms| sleep(Duration::from_millis(ms).saturating_sub(host.now()));
    until(CALLS_MS - 1_000).await;
    let first_holder = counter.holder().await.unwrap();
    until(CALLS_MS).await;
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().without_time().with_ansi(false);
    let subscriber = subscriber.with_writer(move || writer.clone()).finish();
    let (read, write_with_id, read_with_turn) = tokio::join!(
        async { counter.count().await },
        async { counter.add().once("a").await }.with_subscriber(subscriber),
        async { counter.holder().await },
    );
    let count = counter.count().await.unwrap();
    let log = String::from_utf8_lossy(&log.0.lock()).into_owned();
    Calls { first_holder, read, write_with_id, read_with_turn, count, log }
}

/// Runs the calls under faults. The times of the faults count from the calls.
fn run(faults: impl FnOnce(&dyn Fn(i64) -> u64) -> Plan) -> Vec<Calls> {
    let plan = faults(&|ms| CALLS_MS.saturating_add_signed(ms));
    let plan = plan.at(CALLS_MS - 500, StoreFault::Down { ms: OUTAGE_MS });
    let seen = Arc::new(Mutex::new(Vec::new()));
    let results = seen.clone();
    let world = World::new(0).nodes(6, move |host| start(host, results.clone()));
    let world = world.plan(plan).lasts(Duration::from_millis(CALLS_MS + OUTAGE_MS + 4_000));
    let outcome = world.run_once();
    assert!(outcome.ok, "{outcome}");
    let calls = std::mem::take(&mut *seen.lock());
    for holder in ["n3", "n4", "n5"] {
        assert!(calls.iter().any(|it| it.first_holder == holder), "{calls:?}");
    }
    calls
}

fn kill(node: usize) -> Fault {
    Fault::Kill { node, down_ms: OUTAGE_MS }
}

impl Calls {
    fn have_succeeded(&self) -> bool {
        self.read.is_ok() && self.write_with_id == Ok(1) && self.count == 1
    }
}

fn is_unknown<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Durable(DurableError::Unknown(_))))
}

#[test]
fn calls_outlast_the_death_of_one_holder_and_go_to_no_third_after_two() {
    let freeze = |node| Fault::Pause { node, ms: 7_000 };
    for (first, second) in [(kill(3), kill(4)), (freeze(3), freeze(4))] {
        let calls = run(|at| Plan::new().at(at(500), first).at(at(4_500), second));
        assert!(calls.iter().any(|it| it.first_holder == "n3" && it.have_succeeded()), "{calls:?}");
        assert!(!calls.iter().all(Calls::have_succeeded));
        for (key, it) in calls.iter().enumerate().filter(|(_, it)| !it.have_succeeded()) {
            assert!(is_unknown(&it.read) && is_unknown(&it.write_with_id), "{it:?}");
            assert_eq!((&*it.first_holder, it.count), ("n3", 0));
            assert!(it.log.contains(&format!("kind=\"Counter\" key=\"{key}\"")), "{it:?}");
        }
    }
}

#[test]
fn after_a_kill_a_read_is_repeated_unless_it_takes_a_turn() {
    for it in run(|at| Plan::new().at(at(500), kill(3))) {
        assert!(it.have_succeeded(), "{it:?}");
        assert_eq!(is_unknown(&it.read_with_turn), it.first_holder == "n3", "{it:?}");
    }
}

#[test]
fn a_holder_that_loses_only_its_link_does_not_count() {
    let reset = || Fault::Reset { a: 1, b: 3 };
    let calls = run(|at| {
        let plan = Plan::new().at(at(500), reset()).at(at(2_000), reset());
        plan.at(at(3_500), kill(3))
    });
    assert!(calls.iter().all(Calls::have_succeeded), "{calls:?}");
}

#[test]
fn a_holder_that_leaves_does_not_count() {
    let calls =
        run(|at| Plan::new().at(at(500), Operation::Remove { node: 3 }).at(at(4_500), kill(4)));
    assert!(calls.iter().all(Calls::have_succeeded), "{calls:?}");
}

#[test]
fn a_holder_that_was_dead_before_it_got_the_shard_does_not_count() {
    let vanish = |node| Fault::PowerLoss { node, down_ms: OUTAGE_MS };
    let calls = run(|at| Plan::new().at(at(500), vanish(4)).at(at(600), kill(3)));
    assert!(calls.iter().all(Calls::have_succeeded), "{calls:?}");
}
