//! Errors that carry any other error, and their causes.

use std::error::Error as StdError;
use std::fmt::Display;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel::methods::{Error, ErrorChain};
use umbel::services::{self, ServiceHost, ServiceManager};
use umbel::{System, durable};

const CHAIN: &str = "cannot pay: the card has expired";

fn declined() -> anyhow::Error {
    anyhow!("the card has expired").context("cannot pay")
}

#[derive(Debug, thiserror::Error)]
#[error("cannot {0}")]
struct Borrowed<'a>(&'a str, #[source] anyhow::Error);

#[test]
fn a_failed_call_has_the_text_of_its_error_and_the_cause_as_its_source() {
    #[track_caller]
    fn check(why: impl Display) {
        let why = Error::Failed(why);
        assert_eq!(format!("{why}; {why:?}"), "cannot pay; cannot pay");
        assert_eq!(why.source().unwrap().to_string(), "the card has expired");
    }
    check(declined());
    check(Box::<dyn StdError + Send>::from(declined()));
    check(io::Error::other(declined()));
    check(ErrorChain::new(declined()));
    check(Error::Failed(declined()));
    let verb = String::from("pay");
    check(Box::<dyn StdError + Send + Sync>::from(Borrowed(
        &verb,
        anyhow!("the card has expired"),
    )));
    assert!(Error::Failed(&*verb).source().is_none());
}

#[test]
fn a_failed_turn_has_the_causes_of_a_call_but_the_answer_of_a_service_hides_them() {
    let why = || Error::Failed(declined());
    assert_eq!(anyhow::Error::from(durable::Failure::from(why())).to_string(), CHAIN);
    assert_eq!(services::Failure::from(why()), services::Failure::new("cannot pay"));
}

#[test]
fn a_chain_is_encoded_as_a_list_of_1_to_64_texts() {
    let encoded = |texts: &[&str]| json!({ "texts": texts, "is_unexpected": true });
    assert_eq!(
        json!(ErrorChain::new(declined())),
        encoded(&["cannot pay", "the card has expired"])
    );
    for (sent, kept) in [(0, 1), (64, 64), (100_000, 64)] {
        let chain: ErrorChain = serde_json::from_value(encoded(&vec!["why"; sent])).unwrap();
        assert_eq!(anyhow::Error::from(chain).chain().count(), kept);
    }
}

type Payment = Result<u8>;

#[derive(Serialize, Deserialize)]
struct Bounded<T: Send>(T);

#[umbel::actor(remote)]
trait Till {
    fn imported(&self) -> Result<u8> {
        Err(declined())
    }

    fn aliased(&self) -> Payment {
        Err(declined())
    }

    /// The bound of this answer depends on all answers.
    fn next(&self) -> io::Result<Bounded<TillRef>> {
        Err(io::Error::other(declined()))
    }

    #[local]
    fn unencoded(&self) -> Result<u8> {
        Err(declined())
    }
}

struct Shop;

#[umbel::actor]
impl Till for Shop {}

#[tokio::test(start_paused = true)]
async fn an_encoded_error_becomes_a_chain_whatever_its_type_is_called() {
    let till = TillRef::start(&System::new("test"), Shop).await.unwrap();
    let chain = || ErrorChain::new(declined());
    assert_eq!(till.imported().await, Err(Error::Failed(chain())));
    assert_eq!(till.aliased().await, Ok(Err(chain())));
    assert_eq!(till.next().await.err(), Some(Error::Failed(chain())));
    let Err(Error::Failed(own)) = till.unencoded().await else { panic!("it has failed") };
    assert_eq!(own.root_cause().to_string(), "the card has expired");
}

#[derive(Default)]
struct Flaky<const FAILURES: u32>(AtomicU32);

#[umbel::actor(service)]
impl<const FAILURES: u32> Flaky<FAILURES> {
    pub fn pay(&self) -> Result<u32> {
        let attempt = self.0.fetch_add(1, Relaxed) + 1;
        if attempt > FAILURES { Ok(attempt) } else { Err(declined()) }
    }

    #[idempotent]
    pub fn pass_on(&self) -> Result<u32, Error<anyhow::Error>> {
        self.pay().map_err(Error::Failed)
    }

    #[idempotent]
    pub fn check(&self) -> Result<u32> {
        self.pay()
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_repeats_only_an_idempotent_method_after_an_error_that_is_no_answer() {
    let services = ServiceManager::builder(&System::new("test")).build();
    services.start(ServiceHost::new("flaky", Flaky::<3>::default)).await.unwrap();
    let flaky = FlakyRef::<3>::service(&services, "flaky");
    assert_eq!(format!("{:#}", flaky.pay().await.unwrap_err()), CHAIN);
    assert_eq!(format!("{:#}", flaky.pass_on().await.unwrap_err()), CHAIN);
    assert_eq!(flaky.check().await, Ok(4));
}
