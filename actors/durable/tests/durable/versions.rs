//! Versions of a program that share stored states and messages.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use umbel::durable::DurableError::{Failed, Unreadable};
use umbel::durable::{Actors, Durable, Failure};
use umbel::methods::Error;

use crate::bench::{Bench, until};
use crate::script::SECOND;

#[derive(Default, Serialize, Deserialize)]
struct First {
    euros: f64,
}

#[umbel::actor(durable, name = "wallet")]
impl First {
    pub fn add(&mut self, euros: f64) -> f64 {
        self.euros += euros;
        self.euros
    }

    pub fn divide(&mut self, by: f64) {
        self.euros /= by;
    }
}

/// It adds a field and a method, and lets `add` fail.
#[derive(Default, Serialize, Deserialize)]
struct Second {
    euros: f64,
    #[serde(default)]
    owner: String,
}

#[umbel::actor(durable, name = "wallet")]
impl Second {
    pub fn add(&mut self, euros: f64) -> Result<f64, String> {
        self.euros += euros;
        Ok(self.euros)
    }

    pub fn sign(&mut self, owner: String) {
        self.owner = owner;
    }
}

/// It changes the meaning of a field.
#[derive(Default, Serialize, Deserialize)]
struct Third {
    cents: u64,
}

#[umbel::actor(durable, name = "wallet")]
impl Third {
    const FORMAT: u32 = 2;

    fn upgrade(_: u32, state: &mut Value) -> Result<(), Failure> {
        *state = json!({ "cents": (state["euros"].as_f64().ok_or("no euros")? * 100.0) as u64 });
        Ok(())
    }

    pub fn add_cents(&mut self, cents: u64) -> u64 {
        self.cents += cents;
        self.cents
    }
}

/// Runs a version for the time of `work`.
async fn with<A: Durable>(bench: &Bench, work: impl AsyncFnOnce(Actors<A>)) {
    let (system, durables) = bench.start().await;
    work(durables.run().await.unwrap()).await;
    system.shutdown(10 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn an_older_version_keeps_a_new_field_and_reads_a_newer_answer() {
    let bench = Bench::new();
    with::<Second>(&bench, async |it| {
        it.get("a").sign("Ada".into()).await.unwrap();
        it.get("a").add(1.0).once("id").await.unwrap();
    })
    .await;
    with::<First>(&bench, async |it| {
        assert_eq!(it.get("a").add(2.0).await, Ok(3.0));
        assert_eq!(it.get("a").add(1.0).once("id").await, Ok(1.0));
    })
    .await;
    assert_eq!(bench.state("wallet", "a").unwrap(), r#"{"euros":3.0,"owner":"Ada"}"#);
}

#[tokio::test(start_paused = true)]
async fn a_higher_format_upgrades_a_state_which_older_versions_then_leave_alone() {
    let bench = Bench::new();
    with::<First>(&bench, async |it| assert_eq!(it.get("a").add(2.0).await, Ok(2.0))).await;
    with::<Third>(&bench, async |it| assert_eq!(it.get("a").add_cents(1).await, Ok(201))).await;
    with::<First>(&bench, async |it| {
        assert!(matches!(it.get("a").add(1.0).await, Err(Error::Durable(Unreadable(_)))));
        assert_eq!(it.get("b").add(1.0).await, Ok(1.0));
        let checked = it.check().await.unwrap();
        assert_eq!((checked.states, checked.unreadable, &*checked.examples[0].0), (2, 1, "a"));
    })
    .await;
    assert_eq!(bench.state("wallet", "a").unwrap(), r#"{"cents":201}"#);
}

#[tokio::test(start_paused = true)]
async fn a_stored_call_of_a_new_method_waits_for_a_version_that_has_it() {
    let bench = Bench::new();
    let (system, durables) = bench.start().await;
    let (old, new) = (durables.run::<First>().await.unwrap(), durables.actors::<Second>().get("a"));
    assert!(matches!(new.sign("Ada".into()).await, Err(Error::Unsupported(_))));
    new.sign("Ada".into()).tell().await.unwrap();
    until(|| bench.mail("wallet")[0].mail.attempts == 2).await;
    let checked = old.check().await.unwrap();
    assert_eq!((checked.messages, checked.unreadable), (1, 1));
    system.shutdown(10 * SECOND).await;
    with::<Second>(&bench, async |_| until(|| bench.mail("wallet").is_empty()).await).await;
    assert!(bench.state("wallet", "a").unwrap().contains("Ada"));
}

#[tokio::test(start_paused = true)]
async fn a_number_that_json_lacks_fails_its_own_turn() {
    with::<First>(&Bench::new(), async |it| {
        let result = it.get("a").divide(0.0).await;
        assert!(
            matches!(&result, Err(Error::Durable(Failed(why))) if why.contains("NaN")),
            "{result:?}"
        );
        assert_eq!(it.get("a").add(1.0).await, Ok(1.0));
    })
    .await;
}
