//! The class of an error, on its way from a method to the status of a response.

use std::error::Error as StdError;
use std::io;
use std::iter::successors;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::timeout;
use umbel::durable::{Durables, MemoryStore};
use umbel::http::Problem;
use umbel::http::axum::{body::to_bytes, response::IntoResponse};
use umbel::methods::{Classify, Error, ErrorChain, ErrorClass};
use umbel::services::{CallError, Failure, ServiceHost, ServiceManager, serve};
use umbel::{AskError, System};
use umbel_testkit::clock::Paused;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
enum PayError {
    #[error("the card has expired")]
    Expired,
    #[error("the secret bank is closed")]
    Closed,
    #[error("the secret bank is silent")]
    Silent,
    #[error(transparent)]
    Broken(ErrorChain),
}

impl Classify for PayError {
    fn class(&self) -> ErrorClass {
        match self {
            Self::Expired => ErrorClass::Refused,
            Self::Closed => ErrorClass::NotExecuted,
            Self::Silent => ErrorClass::Unknown,
            Self::Broken(_) => ErrorClass::Internal,
        }
    }
}

fn io() -> io::Error {
    io::Error::other("cannot open the secret file")
}

fn cases() -> [(PayError, u16); 4] {
    let broken = PayError::Broken(ErrorChain::new(io()));
    [(PayError::Expired, 409), (PayError::Closed, 503), (PayError::Silent, 504), (broken, 500)]
}

/// Asserts that only a refusal shows its text.
async fn assert_response(why: impl Into<Problem>, status: u16) {
    let body = to_bytes(why.into().into_response().into_body(), 4096).await.unwrap();
    let body = String::from_utf8_lossy(&body);
    assert!(body.contains(&format!(r#""status":{status}"#)), "not {status}: {body}");
    assert!(!body.contains("secret"), "{body}");
    assert_eq!(body.contains("expired"), status == 409, "{body}");
}

#[derive(Debug, thiserror::Error)]
#[error("the card has expired")]
struct Unclassified(#[source] io::Error);

#[derive(Default)]
struct Bank(AtomicU32);

#[umbel::actor(service)]
impl Bank {
    pub fn pay(&self, why: PayError) -> Result<(), PayError> {
        Err(why)
    }

    pub fn fail_once(&self, why: PayError) -> Result<(), Box<PayError>> {
        if self.0.fetch_add(1, Relaxed) == 0 { Err(why.into()) } else { Ok(()) }
    }

    #[local]
    pub fn check(&self) -> Result<(), Unclassified> {
        Err(Unclassified(io()))
    }
}

static ATTEMPTS: AtomicU32 = AtomicU32::new(0);
static REPEATED: Notify = Notify::const_new();

#[derive(Default, Serialize, Deserialize)]
struct Wallet {
    is_repaired: bool,
}

#[umbel::actor(durable)]
impl Wallet {
    pub fn pay(&mut self, why: PayError) -> Result<(), PayError> {
        if self.is_repaired { Ok(()) } else { Err(why) }
    }

    pub fn fail_once(&mut self, why: PayError) -> Result<(), PayError> {
        if ATTEMPTS.fetch_add(1, Relaxed) == 0 {
            return Err(why);
        }
        REPEATED.notify_one();
        Ok(())
    }

    pub fn repair(&mut self) {
        self.is_repaired = true;
    }
}

#[tokio::test(start_paused = true)]
async fn the_class_of_an_error_decides_the_status_for_an_actor_and_a_service() {
    let system = System::new("test");
    let services = ServiceManager::builder(&system).build();
    let actor = BankRef::start(&system, Bank::default()).await.unwrap();
    let served = actor.clone();
    services.start(serve("served", move |_| served.clone())).await.unwrap();
    services.start(ServiceHost::new("hosted", Bank::default)).await.unwrap();
    for (why, status) in cases() {
        assert_response(actor.pay(why.clone()).await.unwrap_err(), status).await;
        for name in ["served", "hosted"] {
            let typed = BankRef::service(&services, name).pay(why.clone()).await.unwrap_err();
            assert_response(typed, status).await;
            let untyped = services.call(name, bank::Pay { why: why.clone() }).await.unwrap_err();
            assert_eq!(untyped.is_the_services(), status != 409, "for the breaker of {name}");
            assert_eq!(Problem::from(untyped).status(), status, "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_repeats_a_method_only_if_its_error_states_that_nothing_was_done() {
    for (why, _) in cases() {
        let services = ServiceManager::builder(&System::new("test")).build();
        services.start(ServiceHost::new("bank", Bank::default)).await.unwrap();
        let result = BankRef::service(&services, "bank").fail_once(why.clone()).await;
        assert_eq!(result.is_ok(), why == PayError::Closed, "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_durable_actor_passes_on_each_class_and_keeps_only_a_refusal_under_its_id() {
    let durables = Durables::start(&System::new("test"), MemoryStore::new()).await.unwrap();
    let wallets = durables.run::<Wallet>().await.unwrap();
    for (why, status) in cases() {
        let wallet = wallets.get(status.to_string());
        assert_response(wallet.pay(why.clone()).await.unwrap_err(), status).await;
        assert_response(wallet.pay(why.clone()).once("id").await.unwrap_err(), status).await;
        wallet.repair().await.unwrap();
        assert_eq!(wallet.pay(why).once("id").await.is_err(), status == 409, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_whose_type_states_no_class_stays_a_refusal_that_hides_its_cause() {
    let bank = BankRef::start(&System::new("test"), Bank::default()).await.unwrap();
    let why = bank.check().await.unwrap_err();
    assert!(matches!(why, Error::Failed(_)));
    assert_response(why, 409).await;
}

#[tokio::test]
async fn an_error_that_is_passed_on_is_internal_unless_it_states_an_unknown_outcome() {
    for (why, status) in [
        (Error::Classified("secret", ErrorClass::Unknown), 504),
        (Error::Classified("secret", ErrorClass::NotExecuted), 500),
        (Error::Classified("secret", ErrorClass::Internal), 500),
        (Error::Ask(AskError::LinkLost("secret".into())), 500),
    ] {
        assert!(Failure::from(why.clone()).is_unexpected());
        assert_response(Failure::from(why.clone()), status).await;
        assert_response(Box::<dyn StdError>::from(why), status).await;
    }
}

#[tokio::test]
async fn a_boxed_error_keeps_its_class_and_its_causes() {
    for (class, status) in [(ErrorClass::Unknown, 504), (ErrorClass::Internal, 500)] {
        let plain = || Error::Classified(Unclassified(io()), class);
        let failure = Failure::from(plain().boxed());
        assert!(failure.is_unexpected());
        assert!(failure.message.contains("secret file"), "{failure}");
        assert_response(failure, status).await;
        let why = Box::<dyn StdError>::from(plain().boxed());
        assert!(successors(why.source(), |&it| it.source()).any(|it| it.is::<io::Error>()));
        assert_response(why, status).await;
        assert_response(Failure::from(plain().map(ErrorChain::new)), status).await;
    }
}

#[tokio::test]
async fn an_error_in_a_box_is_unexpected_for_a_service_and_shows_no_internal_text() {
    let refusal = || CallError::Failed(Failure::new("expired").code("card"));
    assert!(Failure::from(Box::new(refusal())).is_unexpected());
    assert!(Failure::from(Box::new(Error::Failed("expired"))).is_unexpected());
    assert_response(Box::<dyn StdError>::from(Box::new(refusal())), 500).await;
    assert_response(Error::Failed(Box::new(io())), 500).await;
    assert_response(Error::Failed(Box::<str>::from("expired")), 409).await;
}

#[tokio::test(start_paused = true)]
async fn the_class_decides_whether_a_durable_method_runs_again() {
    let system = System::builder("test").clock(Paused::new()).start();
    let durables = Durables::start(&system, MemoryStore::new()).await.unwrap();
    let wallets = durables.run::<Wallet>().await.unwrap();
    let has_run_again = async || {
        let repeated = timeout(Duration::from_secs(60), REPEATED.notified()).await;
        assert_ne!(ATTEMPTS.swap(0, Relaxed), 0);
        repeated.is_ok()
    };
    for (why, status) in cases() {
        let wallet = wallets.get(status.to_string());
        wallet.fail_once(why.clone()).await.unwrap_err();
        assert!(!has_run_again().await, "without an id: {status}");
        _ = wallet.fail_once(why.clone()).once("id").await;
        assert_eq!(has_run_again().await, status == 503, "with an id: {status}");
        wallet.fail_once(why).tell().await.unwrap();
        assert_eq!(has_run_again().await, status != 409, "as a job: {status}");
    }
}
