//! The program of one process. It reads orders from its input, and prints reports, each as a line of JSON.

use std::path::PathBuf;
use std::{env, io, process, thread};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use umbel::Node;
use umbel::durable::{Durables, Failure, Options, SqlStore, StoreLog};
use umbel::ownership::Ownership;
use umbel_testkit::until;

use super::LIMIT;
use super::application::{Collector, Version, customers, v1, v2};
use super::bank::Client;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) name: String,
    pub(super) version: Version,
    pub(super) seeds: Vec<String>,
    pub(super) database: String,
    pub(super) bank: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Order {
    Subscribe,
    Sign,
    Cancel,
    Abort,
    Leave,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Report {
    Listening(String),
    Ready,
    Done(Order),
}

impl Settings {
    /// The environment variable that holds the settings, as JSON.
    pub(super) const VARIABLE: &str = "TEST_BILLING_NODE";

    /// Returns the settings if the test has started this process as a node.
    pub(super) fn of_this_process() -> Option<Self> {
        Some(serde_json::from_str(&env::var(Self::VARIABLE).ok()?).unwrap())
    }
}

pub(super) async fn run(settings: Settings) -> Result<(), Failure> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(io::stderr).init();
    let mut orders = read_orders();
    let node = Node::dev(&settings.name).join(settings.seeds).start().await?;
    report(&Report::Listening(node.address().unwrap()));
    let store = SqlStore::open(&settings.database).await?;
    let owned = Ownership::builder(&node).shared_log(StoreLog::new(store.clone())).start().await?;
    let durables = Durables::start(&owned, store).await?;
    let options = Options::new().catch_up();
    match settings.version {
        Version::One => drop(durables.run_with::<v1::Subscription>(options).await?),
        Version::Two => drop(durables.run_with::<v2::Subscription>(options).await?),
    }
    let options = Options::new().concurrency(16).resource(Client(settings.bank));
    let collectors = durables.run_with::<Collector>(options).await?;
    report(&Report::Ready);

    let old = durables.actors::<v1::Subscription>();
    let new = durables.actors::<v2::Subscription>();
    while let Some(order) = orders.recv().await {
        match order {
            Order::Subscribe => {
                call_all(async |it| old.get(it).subscribe().once("subscribe").await).await
            }
            Order::Sign => call_all(async |it| new.get(it).sign().once("sign").await).await,
            Order::Cancel => call_all(async |it| old.get(it).cancel().once("cancel").await).await,
            // The charges of this customer wait behind the message.
            Order::Abort => {
                let collector = collectors.within(LIMIT).get(customers().next().unwrap());
                // The holder can abort before its confirmation arrives, so the outcome may be unknown.
                if let Err(why) = collector.abort().tell().await {
                    assert!(!why.was_not_handled(), "{why}");
                }
            }
            Order::Leave => break,
        }
        report(&Report::Done(order));
    }
    node.leave(LIMIT).await;
    Ok(())
}

/// Repeats a call for each customer until it succeeds.
async fn call_all(call: impl AsyncFn(&str) -> Result<(), umbel::methods::Error>) {
    join_all(customers().map(async |customer| {
        let succeeds = async || call(&customer).await.inspect_err(|why| eprintln!("{why}")).is_ok();
        until(LIMIT, "a call succeeds", succeeds).await;
    }))
    .await;
}

/// Returns the orders. The process exits when its input closes, so it never outlives a killed test.
fn read_orders() -> mpsc::UnboundedReceiver<Order> {
    let (sender, orders) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let _ = sender.send(serde_json::from_str(&line).unwrap());
        }
        process::exit(1);
    });
    orders
}

fn report(report: &Report) {
    // The test harness may have begun a line.
    println!("\n{}", serde_json::to_string(report).unwrap());
}
