//! Durable actors that are written as methods.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::durable::{
    Durable, DurableError, Durables, Failure, Json, MemoryStore, Turn, When, answer,
};
use umbel::methods::{Error, Fallible, Value};
use umbel::{Reply, System};

use crate::bench::{Bench, until};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[umbel::actor(durable)]
impl Account {
    pub fn balance(&self) -> u64 {
        self.cents
    }

    pub fn deposit(&mut self, cents: u64) -> u64 {
        self.cents += cents;
        self.cents
    }

    /// It sends and changes before it checks, so only the undo keeps the sum.
    pub fn transfer(
        &mut self,
        to: String,
        cents: u64,
        turn: &mut Turn<Self>,
    ) -> Result<(), String> {
        turn.send(turn.to::<Account>(to).deposit(cents));
        let had = std::mem::take(&mut self.cents);
        self.cents = had.checked_sub(cents).ok_or("too little is left")?;
        Ok(())
    }

    pub fn save(&mut self, turn: &mut Turn<Self>) {
        turn.remind("interest", When::After(Duration::from_secs(60)), turn.me().add_interest());
    }

    pub fn grow(&mut self, turn: &mut Turn<Self>) {
        self.cents += 1;
        turn.send(turn.me().grow());
    }

    #[local]
    #[name = "interest"]
    fn add_interest(&mut self) {
        self.cents += self.cents / 10;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Teller;

#[umbel::actor(durable, name = "teller")]
impl Teller {
    pub async fn look_up(&self, turn: &mut Turn<Self>) -> Result<u64, Failure> {
        Ok(turn.to::<Account>("ada").balance().await?)
    }
}

#[tokio::test(start_paused = true)]
async fn a_state_outlives_its_process() {
    let bench = Bench::new();
    for expected in [5, 10] {
        let (system, durables) = bench.start().await;
        let ada = durables.run::<Account>().await.unwrap().get("ada");
        assert_eq!(ada.deposit(5).await, Ok(expected));
        assert!(system.shutdown(Duration::from_secs(10)).await.is_clean());
    }
    assert_eq!(bench.state("Account", "ada").unwrap(), r#"{"cents":10}"#);
}

#[tokio::test(start_paused = true)]
async fn an_error_of_a_method_undoes_its_turn_and_is_its_answer() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    let accounts = durables.run::<Account>().await.unwrap();
    let (ada, bob) = (accounts.get("ada"), accounts.get("bob"));
    ada.deposit(10).await.unwrap();
    let refused = Err(Error::Failed("too little is left".into()));
    assert_eq!(ada.transfer("bob".into(), 11).once("first").await, refused);
    assert_eq!(ada.deposit(10).await, Ok(20));
    assert_eq!(ada.transfer("bob".into(), 11).once("first").await, refused);
    assert_eq!(ada.transfer("bob".into(), 11).once("second").await, Ok(()));
    until(|| bench.mail("Account").is_empty()).await;
    assert_eq!((ada.balance().await, bob.balance().await), (Ok(9), Ok(11)));
}

#[tokio::test(start_paused = true)]
async fn a_told_call_that_is_refused_becomes_a_dead_letter_at_once() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    let accounts = durables.run::<Account>().await.unwrap();
    for _ in 0..2 {
        accounts.get("ada").transfer("bob".into(), 1).once(17).tell().await.unwrap();
    }
    until(|| bench.mail("Account")[0].mail.attempts == 1).await;
    let [dead] = &accounts.dead(None).await.unwrap()[..] else { panic!("one dead letter") };
    assert_eq!(&*dead.message, r#"{"transfer":{"to":"bob","cents":1}}"#);
    assert_eq!(&*dead.error, "too little is left");
}

#[tokio::test(start_paused = true)]
async fn a_reminder_calls_a_private_method_by_its_stored_name() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    let ada = durables.run::<Account>().await.unwrap().get("ada");
    ada.deposit(100).await.unwrap();
    ada.save().await.unwrap();
    assert_eq!(&*bench.mail("Account")[0].mail.message, r#"{"interest":{}}"#);
    until(|| bench.mail("Account").is_empty()).await;
    assert_eq!(ada.balance().await, Ok(110));
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_call_answers_the_reply() {
    let (_system, durables) = Bench::new().start().await;
    let ada = durables.run::<Account>().await.unwrap().get("ada");
    let (reply, answer) = Reply::channel();
    ada.deposit(3).forward(reply).await.unwrap();
    assert_eq!(answer.await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_awaits_a_call_fails_with_advice() {
    let (_system, durables) = Bench::new().start().await;
    let teller = durables.run::<Teller>().await.unwrap().get("1");
    let Err(Error::Durable(DurableError::Failed(why))) = teller.look_up().await else { panic!() };
    assert!(why.ends_with("cannot wait for Account/ada: pass the call to `turn.send`"), "{why}");
}

#[tokio::test]
async fn an_endless_chain_of_messages_leaves_the_thread_to_other_tasks() {
    let durables = Durables::start(&System::new("test"), MemoryStore::new()).await.unwrap();
    let ada = durables.run::<Account>().await.unwrap().get("ada");
    ada.grow().await.unwrap();
    while ada.balance().await.unwrap() < 100 {}
}

/// An actor that converts its answers by hand.
#[derive(Default, Serialize, Deserialize)]
struct Manual(u8);

impl Durable for Manual {
    const KIND: &str = "manual";
    type Message = String;
    type Answer = Json;

    async fn handle(&mut self, way: String, turn: &mut Turn<Self>) -> Result<Json, Failure> {
        self.0 += 1;
        match &*way {
            "refuse" => answer::<Fallible<Result<u8, String>>, _>(Err(way), turn),
            "fail" => answer::<Fallible<Result<u8, Failure>>, _>(Err(way.into()), turn),
            _ => answer::<Value<u8>, _>(self.0, turn),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_function_answer_commits_a_value_and_undoes_a_refusal_and_a_failure() {
    let (_system, durables) = Bench::new().start().await;
    let actors = durables.run::<Manual>().await.unwrap();
    let ask = |way: &str| actors.ask("a", way.into());
    assert_eq!(ask("count").await.unwrap().get(), r#"{"Ok":1}"#);
    assert_eq!(ask("refuse").await.unwrap().get(), r#"{"Err":"refuse"}"#);
    assert_eq!(ask("fail").await.unwrap_err(), DurableError::Failed("fail".into()));
    assert_eq!(ask("count").await.unwrap().get(), r#"{"Ok":2}"#);
}
