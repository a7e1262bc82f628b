//! The errors of methods, in the types that programs use for them.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::durable::{self, Actors, DurableError, Durables, MemoryStore, Options, Turn};
use umbel::methods::Error;
use umbel::{System, services};
use umbel_testkit::clock::Paused;

use crate::nodes::SECOND;
use crate::reports::Log;

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("the card has expired")]
struct Expired;

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("cannot pay")]
struct Declined(#[source] Expired);

#[derive(Debug, thiserror::Error)]
#[error("cannot {0}")]
struct Borrowed<'a>(&'a str, #[source] Expired);

/// An error without `Display`, which only an alias allows.
#[derive(Debug, Serialize, Deserialize)]
struct Mute;

type Alias<E> = Result<(), E>;

const CHAIN: &str = "cannot pay: the card has expired";

struct Till;

#[umbel::actor]
impl Till {
    pub fn by_anyhow(&self) -> anyhow::Result<()> {
        Err(Expired).context("cannot pay")
    }

    pub fn by_thiserror(&self) -> Result<(), Declined> {
        Err(Declined(Expired))
    }

    pub fn by_box(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Err(Declined(Expired).into())
    }

    pub fn by_alias(&self) -> Alias<Declined> {
        Err(Declined(Expired))
    }

    pub fn beside_reply(&self, _reply: umbel::Reply<()>) -> Result<(), Declined> {
        Err(Declined(Expired))
    }

    #[allow(
        elided_lifetimes_in_paths,
        mismatched_lifetime_syntaxes,
        reason = "a message cannot name the lifetime"
    )]
    pub fn borrowed(&self, _reply: umbel::Reply<()>) -> Result<(), Borrowed> {
        Err(Borrowed("pay", Expired))
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_has_the_causes_of_an_error_that_no_caller_gets() {
    let (log, _logging) = Log::start();
    let till = TillRef::start(&System::new("test"), Till).await.unwrap();
    till.by_anyhow().tell().await.unwrap();
    till.by_thiserror().tell().await.unwrap();
    till.by_box().tell().await.unwrap();
    till.by_alias().tell().await.unwrap();
    till.beside_reply().tell().await.unwrap();
    till.borrowed().tell().await.unwrap();
    till.by_box().await.unwrap_err();
    let warnings = log.warnings();
    assert_eq!(warnings.iter().filter(|it| it.ends_with(CHAIN)).count(), 6, "{warnings:#?}");
}

#[derive(Default, Serialize, Deserialize)]
struct Job(u32);

impl Job {
    fn fail<E>(&mut self, turn: &Turn<Self>, why: E) -> Result<(), E> {
        turn.resource::<AtomicU32>().unwrap().fetch_add(1, Relaxed);
        self.0 += 1;
        Err(why)
    }
}

#[umbel::actor(durable)]
impl Job {
    /// Returns the changes that are committed, and the attempts.
    pub fn counts(&self, turn: &mut Turn<Self>) -> (u32, u32) {
        (self.0, turn.resource::<AtomicU32>().unwrap().swap(0, Relaxed))
    }

    pub fn by_alias(&mut self, turn: &mut Turn<Self>) -> Alias<durable::Failure> {
        self.fail(turn, "timed out".into())
    }

    pub fn declined(&mut self, turn: &mut Turn<Self>) -> Alias<Declined> {
        self.fail(turn, Declined(Expired))
    }

    pub fn by_anyhow(&mut self, turn: &mut Turn<Self>) -> anyhow::Result<()> {
        self.fail(turn, Expired).context("cannot pay")
    }

    pub fn mute(&mut self, turn: &mut Turn<Self>) -> Alias<Mute> {
        self.fail(turn, Mute)
    }

    pub fn as_service(
        &mut self,
        why: services::Failure,
        turn: &mut Turn<Self>,
    ) -> Result<(), services::Failure> {
        self.fail(turn, why)
    }
}

async fn jobs() -> Actors<Job> {
    let system = System::builder("test").clock(Paused::new()).start();
    let durables = Durables::start(&system, MemoryStore::new()).await.unwrap();
    durables.run_with(Options::new().attempts(3).resource(AtomicU32::new(0))).await.unwrap()
}

/// Waits for the one dead letter. Returns the committed changes, the attempts and the reason.
async fn outcome(jobs: &Actors<Job>) -> (u32, u32, String) {
    sleep(60 * SECOND).await;
    let (changes, attempts) = jobs.get("job").counts().await.unwrap();
    let dead = jobs.dead(None).await.unwrap();
    jobs.discard(durable::Which::All).await.unwrap();
    (changes, attempts, dead.iter().map(|it| it.error.to_string()).collect())
}

#[tokio::test(start_paused = true)]
async fn an_error_under_an_alias_undoes_a_turn_and_fails_a_job() {
    let jobs = jobs().await;
    jobs.get("job").by_alias().tell().await.unwrap();
    assert_eq!(outcome(&jobs).await, (0, 3, "timed out".into()));
    jobs.get("job").declined().tell().await.unwrap();
    assert_eq!(outcome(&jobs).await, (0, 1, CHAIN.into()));
    jobs.get("job").mute().tell().await.unwrap();
    assert_eq!(outcome(&jobs).await, (0, 1, std::any::type_name::<Mute>().into()));
}

#[tokio::test(start_paused = true)]
async fn an_error_of_anyhow_repeats_a_job_and_its_dead_letter_has_the_causes() {
    let jobs = jobs().await;
    jobs.get("job").by_anyhow().tell().await.unwrap();
    assert_eq!(outcome(&jobs).await, (0, 3, CHAIN.into()));
}

#[tokio::test(start_paused = true)]
async fn a_failure_of_a_service_repeats_a_job_unless_it_is_an_answer() {
    let (jobs, new) = (jobs().await, services::Failure::new);
    for (why, attempts) in
        [(new("timed out").transient(), 3), (Expired.into(), 3), (new("sold out"), 1)]
    {
        jobs.get("job").as_service(why.clone()).tell().await.unwrap();
        assert_eq!(outcome(&jobs).await, (0, attempts, why.to_string()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_transient_failure_is_not_stored_under_the_id_of_its_call() {
    let job = jobs().await.get("job");
    let failed = || DurableError::Failed("timed out".into());
    let why = services::Failure::new("timed out").transient();
    for _ in 0..2 {
        assert_eq!(job.as_service(why.clone()).once("a").await, Err(Error::Durable(failed())));
        assert_eq!(job.by_alias().once("b").await, Err(Error::Durable(failed())));
    }
    assert_eq!(job.counts().await, Ok((0, 4)));
}
