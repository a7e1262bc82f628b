//! Runs both programs and RabbitMQ as real processes. `.ci/release amqp` provides the server and a private network.

mod application;
mod broker;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use amqp::{QUEUE, QUEUE_MESSAGES_MAX, REJECTED};
use tempfile::TempDir;
use umbel::database::sqlx;
use umbel::tokio;
use umbel_testkit::until;

use self::application::Application;
use self::broker::Broker;

/// A guard against hanging.
const GUARD: Duration = Duration::from_secs(300);

/// The number of events that wait before each fault, so that it does not come too late.
const BACKLOG: u32 = 1000;

const SALES: &str = "SELECT count(*) FROM sale";
const ACCOUNTS: &str = "SELECT count(*) FROM umbel_state WHERE kind = 'Account'";
const UNCONFIRMED: &str = "SELECT count(*) FROM umbel_mail";
const REFUSED: &str = "SELECT count(*) FROM umbel_mail WHERE error LIKE '%queue is full%'";

/// All processes. Sale N charges N cents to customer N, so a duplicate doubles an account, and a loss omits it.
struct Trial {
    shop: Application,
    billing: Application,
    broker: Broker,
    /// The last sale in the shop's input.
    entered: u32,
    _folder: TempDir,
}

impl Trial {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let broker = Broker::start(folder.path()).await;
        let start = async |program| Application::start(program, folder.path(), &broker).await;
        let shop = start(env!("CARGO_BIN_EXE_shop")).await;
        let billing = start(env!("CARGO_BIN_EXE_billing")).await;
        Self { shop, billing, broker, entered: 0, _folder: folder }
    }

    fn enter_up_to(&mut self, last: u32) {
        let input = self.shop.process.child.stdin.as_mut().unwrap();
        for number in self.entered + 1..=last {
            writeln!(input, "{number} {number} {number}").unwrap();
        }
        self.entered = last;
    }

    /// Enters sales up to `last`. Returns while the shop is sending and billing is charging, both with a backlog.
    async fn flow(&mut self, last: u32) {
        let first = last - 2 * BACKLOG;
        self.enter_up_to(first);
        until(GUARD, "events arrive", async || self.billing.count(ACCOUNTS).await >= first).await;

        self.broker.server.signal("STOP");
        self.enter_up_to(last);
        let held = first + BACKLOG;
        until(GUARD, "a backlog grows", async || self.shop.count(SALES).await >= held).await;
        self.broker.server.signal("CONT");
        until(GUARD, "events flow", async || {
            self.billing.count(ACCOUNTS).await >= first + 100
                && self.shop.count(UNCONFIRMED).await > 0
        })
        .await;
    }

    /// Asserts that a fault has left committed events without their effect.
    async fn assert_interrupted(&self, fault: &str) {
        let sold = self.shop.count(SALES).await;
        let charged = self.billing.count(ACCOUNTS).await;
        let unconfirmed = self.shop.count(UNCONFIRMED).await;
        println!("{fault}: {sold} sold, {unconfirmed} unconfirmed, {charged} charged");
        assert!(charged < sold, "{fault} has interrupted no event");
    }

    /// Waits until all messages are handled, also repeated ones, and asserts that each sale was charged once.
    async fn assert_charged_once(mut self) {
        let sales = self.entered;
        until(GUARD, "all is sold", async || self.shop.count(SALES).await == sales).await;
        until(GUARD, "all is charged", async || self.billing.count(ACCOUNTS).await >= sales).await;
        until(GUARD, "all is confirmed", async || self.shop.count(UNCONFIRMED).await == 0).await;
        self.shop.process.stop().await;
        // Billing has begun all other messages when it rejects this one, and its shutdown finishes them.
        self.broker.publish(None, "last").await;
        assert_eq!(self.broker.take_rejected().await, "last");
        self.billing.process.stop().await;
        assert_eq!(self.broker.waiting(QUEUE).await, 0);

        let accounts = self.accounts().await;
        let is_wrong = |number: &u32| accounts.get(&number.to_string()) != Some(number);
        let wrong: Vec<_> = (1..=sales).filter(is_wrong).collect();
        assert!(wrong.is_empty(), "{} sales were not charged once: {wrong:?}", wrong.len());
        assert_eq!(accounts.len(), sales as usize);
        println!("each of {sales} sales was charged once");
    }

    async fn accounts(&self) -> BTreeMap<String, u32> {
        let query = "SELECT key, state->>'cents' FROM umbel_state WHERE kind = 'Account'";
        sqlx::query_as(query).fetch_all(&self.billing.database).await.unwrap().into_iter().collect()
    }
}

#[tokio::test]
async fn through_restarts_of_the_broker_and_a_kill_on_each_side_each_event_takes_effect_once() {
    let mut trial = Trial::start().await;

    trial.flow(2500).await;
    trial.shop.process.kill();
    trial.assert_interrupted("kill -9 of the shop").await;
    // The input that the shop had not stored is lost with it.
    trial.entered = trial.shop.count(SALES).await;
    trial.shop.process.start_again();

    trial.flow(5000).await;
    trial.billing.process.kill();
    trial.assert_interrupted("kill -9 of billing").await;
    trial.billing.process.start_again();

    trial.flow(7500).await;
    trial.broker.server.kill();
    trial.assert_interrupted("kill -9 of RabbitMQ").await;
    trial.broker.start_again().await;

    trial.flow(10_000).await;
    trial.broker.server.stop().await;
    trial.assert_interrupted("shutdown of RabbitMQ").await;
    trial.broker.start_again().await;

    trial.assert_charged_once().await;
}

#[tokio::test]
async fn unreadable_messages_are_kept_aside_and_later_ones_take_effect_once() {
    let mut trial = Trial::start().await;
    let sale = r#"{"customer": "ada", "cents": 250}"#;
    let other_sale = r#"{"customer": "ada", "cents": 1}"#;
    let long_key = format!(r#"{{"customer": "{}", "cents": 1}}"#, "a".repeat(1000));
    trial.broker.publish(Some("a"), sale).await;
    until(GUARD, "ada is charged", async || trial.billing.count(ACCOUNTS).await == 1).await;

    let unreadable =
        [(Some("b"), "{"), (None, sale), (Some("c"), &long_key), (Some("a"), other_sale)];
    for (id, body) in unreadable {
        trial.broker.publish(id, body).await;
        assert_eq!(trial.broker.take_rejected().await, body);
    }
    trial.broker.publish(Some("a"), sale).await;
    trial.broker.publish(Some("d"), r#"{"customer": "bob", "cents": 5}"#).await;
    until(GUARD, "bob is charged", async || trial.billing.count(ACCOUNTS).await == 2).await;
    trial.billing.process.stop().await;
    assert_eq!(trial.accounts().await, [("ada".into(), 250), ("bob".into(), 5)].into());
    assert_eq!(trial.broker.waiting(REJECTED).await, 0);
}

#[tokio::test]
async fn when_the_queue_is_full_the_shop_keeps_its_events_until_billing_returns() {
    let mut trial = Trial::start().await;
    trial.billing.process.stop().await;
    trial.enter_up_to(QUEUE_MESSAGES_MAX + 500);
    until(GUARD, "events are refused", async || trial.shop.count(REFUSED).await >= 100).await;
    assert!(trial.broker.waiting(QUEUE).await >= QUEUE_MESSAGES_MAX);

    trial.billing.process.start_again();
    trial.assert_charged_once().await;
}

#[tokio::test]
async fn when_the_queue_of_rejected_messages_is_full_none_is_lost_and_sales_go_on() {
    let mut trial = Trial::start().await;
    let mut unreadable: BTreeSet<_> =
        (0..QUEUE_MESSAGES_MAX + 200).map(|it| it.to_string()).collect();
    for body in &unreadable {
        trial.broker.publish(None, body).await;
    }
    trial.enter_up_to(1);
    until(GUARD, "a sale is charged", async || trial.billing.count(ACCOUNTS).await == 1).await;
    assert!((trial.broker.waiting(REJECTED).await as usize) < unreadable.len());

    while !unreadable.is_empty() {
        unreadable.remove(&trial.broker.take_rejected().await);
    }
}
