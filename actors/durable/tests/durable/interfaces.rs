//! Durable actors that implement a trait.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::durable::{Durable, Failure, Letter, Turn, When};
use umbel::methods::Error;

use crate::bench::{Bench, until};

#[umbel::actor(durable)]
trait Account {
    fn balance(&self) -> i64;

    #[name = "book"]
    fn add(&mut self, cents: i64) -> Result<i64, String>;

    fn is_empty(&self) -> bool {
        self.balance() == 0
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Checking(i64);

#[umbel::actor(durable)]
impl Account for Checking {
    fn balance(&self) -> i64 {
        self.0
    }

    fn add(&mut self, cents: i64) -> Result<i64, String> {
        self.0 += cents;
        if self.0 < 0 { Err("overdrawn".into()) } else { Ok(self.0) }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Bonus(i64);

#[umbel::actor(durable, name = "bonus")]
impl Account for Bonus {
    const FORMAT: u32 = 2;

    fn balance(&self) -> i64 {
        self.0
    }

    fn add(&mut self, cents: i64) -> Result<i64, String> {
        self.0 += 2 * cents;
        Ok(self.0)
    }
}

/// A mock, which is a plain actor.
struct Frozen;

#[umbel::actor]
impl Account for Frozen {
    fn balance(&self) -> i64 {
        7
    }

    fn add(&mut self, _: i64) -> Result<i64, String> {
        Err("frozen".into())
    }
}

#[umbel::actor(durable)]
trait Payroll {
    fn plan(&mut self, turn: &mut Turn<Self>);

    async fn pay(&self, cents: i64, turn: &mut Turn<Self>) -> Result<(), Failure>;
}

#[derive(Default, Serialize, Deserialize)]
struct Employer;

#[umbel::actor(durable)]
impl Payroll for Employer {
    fn plan(&mut self, turn: &mut Turn<Self>) {
        turn.remind("pay", When::After(Duration::from_secs(60)), turn.me().pay(5));
    }

    async fn pay(&self, cents: i64, turn: &mut Turn<Self>) -> Result<(), Failure> {
        for account in [turn.to::<Checking>(turn.key()), turn.to::<Bonus>(turn.key())] {
            turn.send(account.add(cents));
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn the_handle_of_a_trait_calls_each_kind_and_a_mock() {
    let (system, durables) = Bench::new().start().await;
    let checking = durables.run::<Checking>().await.unwrap().get("ada");
    let bonus = durables.run::<Bonus>().await.unwrap().get("ada");
    let mock = AccountRef::start(&system, Frozen).await.unwrap();
    assert_ne!(checking, bonus);
    for (account, balance) in [(&checking, 5), (&bonus, 10), (&mock, 7)] {
        account.add(5).tell().await.unwrap();
        assert_eq!((account.balance().await, account.is_empty().await), (Ok(balance), Ok(false)));
    }
    assert_eq!(checking.add(-6).await, Err(Error::Failed("overdrawn".into())));
    assert_eq!((checking.add(1).once(1).await, checking.add(1).once(1).await), (Ok(6), Ok(6)));
    assert!(matches!(mock.add(1).once(1).await, Err(Error::Unsupported(_))));
    let why = Letter::from(mock.add(1)).into_posted(0, 0).unwrap_err();
    assert!(why.to_string().contains("is no durable actor"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_turn_stores_the_calls_of_a_trait_under_the_kind_of_their_receiver() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    durables.run::<Employer>().await.unwrap().get("ada").plan().await.unwrap();
    until(|| bench.mail("Employer").is_empty()).await;
    for kind in ["Checking", "bonus"] {
        assert_eq!(&*bench.mail(kind)[0].mail.message, r#"{"book":{"cents":5}}"#);
    }
    assert_eq!((Bonus::FORMAT, Bonus::PURE, Employer::PURE), (2, true, false));
}
