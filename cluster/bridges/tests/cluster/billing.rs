//! A billing on three real processes and PostgreSQL, judged by the charges that its bank receives.

mod application;
mod bank;
mod database;
mod node;
mod processes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::application::{Mandate, Version, customers, v2};
use self::bank::{Bank, Charge};
use self::database::{Postgres, Subscriptions};
use self::node::{Order, Settings};
use self::processes::Processes;

/// Maximum time of each wait.
const LIMIT: Duration = Duration::from_secs(300);

/// The least number of each customer's renewals that the standby lacks at its promotion.
const LAG: u64 = 3;

// The bank has a worker thread, so it also answers while the test blocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_renewal_has_one_key_through_an_upgrade_a_rollback_an_abort_and_a_failover() {
    if let Some(settings) = Settings::of_this_process() {
        return node::run(settings).await.unwrap();
    }
    let Some(mut primary) = Postgres::start().await else { return };
    let standby = primary.start_standby().await;
    let bank = Bank::start();
    let mut nodes = Processes::start(primary.url_with(&standby), bank.socket()).await;
    nodes.order(Order::Subscribe).await;
    renew(&mut nodes, &primary, 1).await;

    nodes.deploy(Version::Two).await;
    nodes.order(Order::Sign).await;
    renew(&mut nodes, &primary, 1).await;

    nodes.deploy(Version::One).await;
    renew(&mut nodes, &primary, 1).await;

    nodes.send_aborting_message();
    let is_set_aside = async || !standby.dead_letters().await.is_empty();
    nodes.until("the standby has a dead letter", is_set_aside).await;
    nodes.until_all_are_ready().await;
    renew(&mut nodes, &primary, 1).await;

    standby.stop_replication().await;
    let replicated = primary.subscriptions().await;
    renew(&mut nodes, &primary, LAG).await;
    drop(primary);
    let before_promotion = bank.charges().len();
    standby.promote().await;

    // Each subscription renews beyond the outage before it ends.
    nodes.order(Order::Cancel).await;
    nodes.until("all mail is handled", async || !standby.has_waiting_mail().await).await;

    let charges = bank.charges();
    let subscriptions = standby.subscriptions().await;
    let (earlier, later) = charges.split_at(before_promotion);
    let repeated = &renewals(earlier) & &renewals(later);
    println!(
        "{} customers, {} renewals, {} charges, {} renewals repeated after the promotion, {} aborts",
        subscriptions.len(),
        renewals(&charges).len(),
        charges.len(),
        repeated.len(),
        nodes.aborts(),
    );
    assert_one_key_for_each_renewal(&charges, &subscriptions);
    for customer in customers() {
        let last = replicated[&customer].period;
        for period in last + 1..=last + LAG {
            assert!(repeated.contains(&(&customer, period)), "{customer} must repeat {period}");
        }
        let subscription = &subscriptions[&customer];
        assert_eq!(subscription.receipts, subscription.period, "the receipts of {customer}");
        let mandate = Some(Mandate::of(&customer));
        assert_eq!(subscription.payment, v2::Payment::Debit { account: customer, mandate });
    }
    assert_eq!(standby.dead_letters().await, [r#"{"abort":{}}"#]);
    assert!(nodes.aborts() > 0);
}

/// Waits until each customer has paid for this number of periods whose renewal has not run yet.
async fn renew(nodes: &mut Processes, database: &Postgres, periods: u64) {
    let before = database.subscriptions().await;
    let have_paid = async || {
        let now = database.subscriptions().await;
        customers().all(|it| now[&it].paid_period >= before[&it].period + periods)
    };
    nodes.until("each customer has renewed", have_paid).await;
}

fn renewals(charges: &[Charge]) -> BTreeSet<(&str, u64)> {
    charges.iter().map(Charge::renewal).collect()
}

fn assert_one_key_for_each_renewal(charges: &[Charge], subscriptions: &Subscriptions) {
    let mut by_renewal = BTreeMap::new();
    let mut by_key = BTreeMap::new();
    for charge in charges {
        let first = *by_renewal.entry(charge.renewal()).or_insert(charge);
        assert_eq!(first, charge, "a renewal has two keys");
        let first = *by_key.entry(&charge.key).or_insert(charge);
        assert_eq!(first, charge, "a key serves two renewals");
    }
    let mut due = BTreeSet::new();
    for (customer, subscription) in subscriptions {
        due.extend((1..=subscription.period).map(|period| (customer.as_str(), period)));
    }
    let charged = renewals(charges);
    let missing = &due - &charged;
    assert!(missing.is_empty(), "{} renewals are missing: {missing:?}", missing.len());
    assert_eq!(&charged - &due, BTreeSet::new(), "these renewals were never due");
}
