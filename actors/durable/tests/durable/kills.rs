//! Messages that kill their process. A kill is a copy of the store at that instant, on which the next process starts.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::durable::store::{NEVER, Tables};
use umbel::durable::{Durable, Failure, MemoryStore, Options, Turn};

use crate::bench::{Bench, until};
use crate::script::SECOND;

#[derive(Default, Serialize, Deserialize)]
struct Import<const PURE: bool>;

#[derive(Clone)]
struct Process {
    store: MemoryStore,
    at_death: Arc<Mutex<Option<Tables>>>,
}

impl<const PURE: bool> Durable for Import<PURE> {
    const KIND: &str = if PURE { "pure" } else { "async" };
    const PURE: bool = PURE;
    /// The seconds that the turn takes, and whether it then kills.
    type Message = (u32, bool);
    type Answer = ();

    async fn handle(
        &mut self,
        (seconds, kills): (u32, bool),
        turn: &mut Turn<Self>,
    ) -> Result<(), Failure> {
        if !PURE {
            sleep(seconds * SECOND).await;
        }
        if kills {
            turn.resource::<Process>()?.kill();
        }
        Ok(())
    }
}

impl Process {
    fn kill(&self) {
        self.at_death.lock().get_or_insert_with(|| self.store.tables().clone());
    }
}

/// Runs a process until `end` has. Returns `true` if it was killed.
async fn run(bench: &Bench, end: impl AsyncFnOnce(&Process)) -> bool {
    let (system, durables) = bench.start().await;
    let process = Process { store: bench.memory.clone(), at_death: Arc::default() };
    let options = Options::new().resource(process.clone());
    durables.run_with::<Import<true>>(options.clone()).await.unwrap();
    durables.run_with::<Import<false>>(options).await.unwrap();
    end(&process).await;
    system.shutdown(10 * SECOND).await;
    let tables = process.at_death.lock().take();
    tables.map(|it| *bench.memory.tables() = it).is_some()
}

async fn tell<const PURE: bool>(
    bench: &Bench,
    jobs: impl IntoIterator<Item = (usize, (u32, bool))>,
) {
    let (system, durables) = bench.start().await;
    for (key, job) in jobs {
        durables.actors::<Import<PURE>>().tell(&key.to_string(), job).await.unwrap();
    }
    system.shutdown(SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_messages_that_kill_become_dead_letters() {
    let (keys, first): (usize, usize) = umbel_testkit::size((10, 14), (50, 70));
    for (pure, others) in [(1, 0), (0, 1), (3, 3)] {
        let bench = Bench::new();
        let jobs = |bad| {
            (0..3 * keys).map(move |it| {
                (it % keys, if (first..first + bad).contains(&it) { (1, true) } else { (3, false) })
            })
        };
        tell::<true>(&bench, jobs(pure)).await;
        tell::<false>(&bench, jobs(others)).await;
        let left = || [bench.mail("pure"), bench.mail("async")].concat();
        let is_done = || left().iter().all(|it| it.mail.due == NEVER);
        let mut deaths = 0;
        while run(&bench, async |it| until(|| it.at_death.lock().is_some() || is_done()).await)
            .await
        {
            deaths += 1;
            assert!(deaths <= 5 * (pure + others));
        }
        let dead: Vec<_> = left().iter().map(|it| it.mail.message.to_string()).collect();
        assert_eq!(dead, vec!["[1,true]"; pure + others]);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_deployments_nor_a_process_that_fails_at_each_start_blame_a_long_job() {
    for is_killed in [false, true] {
        let bench = Bench::new();
        tell::<false>(&bench, [(0, (29, false))]).await;
        for _ in 0..8 {
            run(&bench, async |process| {
                sleep(if is_killed { 2 } else { 8 } * SECOND).await;
                if is_killed {
                    process.kill();
                }
            })
            .await;
            assert_eq!(bench.mail("async")[0].mail.meta.crashes > 0, is_killed);
        }
        run(&bench, async |_| sleep(40 * SECOND).await).await;
        assert_eq!(bench.mail("async"), []);
    }
}
