//! The program as three replicas without disks, which are replaced one by one during long turns.

mod clerk;
mod customers;
mod platform;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use umbel::agents::trail::Query;
use umbel::agents::{Agent, End, Script};
use umbel::database::sqlx;
use umbel::http::Bearer;
use umbel::mcp::McpEndpoint;
use umbel::services::{ServiceHost, ServiceManager};
use umbel::{App, System};
use umbel_testkit::agents::{lenient, needed};
use umbel_testkit::postgres::Server;
use umbel_testkit::size;

use self::clerk::{Clerk, TOOLS};
use self::customers::Customers;
use self::platform::{Platform, Replica, SECRET, SHORT_ENDS};

/// A guard against hanging. No test waits for it.
const PATIENCE: Duration = Duration::from_secs(120);

/// A provider of payments in the test's process. It pays for each request, also for a repeated one.
#[derive(Clone, Default)]
struct Bank(Arc<Mutex<Vec<u32>>>);

#[umbel::actor(tools)]
impl Bank {
    /// Pays for an order.
    pub async fn pay(&self, order: u32) -> String {
        self.0.lock().push(order);
        // A replica that ends in this time has paid without a receipt.
        sleep(Duration::from_millis(700)).await;
        "paid".into()
    }
}

impl Bank {
    /// Serves the bank over MCP, and returns its entry for `mcp.json`.
    async fn serve(&self, services: &ServiceManager) -> Value {
        let bank = self.clone();
        services.start(ServiceHost::new("bank", move || bank.clone())).await.unwrap();
        let endpoint = McpEndpoint::builder("bank").tool::<bank::Pay>(services.service("bank"));
        let routes = endpoint.build().unwrap().routes(Bearer::new("bank-token".into()).unwrap());
        let url = umbel_testkit::http::serve(routes).await;
        json!({ "url": url, "headers": { "Authorization": "Bearer bank-token" } })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn while_three_replicas_are_replaced_each_payment_runs_once_and_no_file_or_record_is_lost() {
    let (Some(postgres), Some(program)) = (Server::start(), needed("TEST_MCP_FILESYSTEM")) else {
        return;
    };
    let (bank, clerk, archive) = (Bank::default(), Clerk::default(), tempfile::tempdir().unwrap());
    let services = ServiceManager::new(&System::new("bank"));
    let files = json!({ "command": program, "args": ["."], "cwd": archive.path() });
    let servers = json!({ "bank": bank.serve(&services).await, "archive": files });
    let database = postgres.url("postgres");
    let mut platform =
        Platform::new(database.as_str(), size(SHORT_ENDS, ""), servers, clerk.clone());
    let mut replicas = VecDeque::from(platform.add(3).await);
    let mut customers = Customers::new(platform.balancer(), clerk.clone(), archive.path());
    customers.add(size(9, 24)).await;

    for _ in 0..size(3, 9) {
        let old = replicas.pop_front().unwrap();
        // Platforms differ in whether they start the successor first.
        if old.number % 2 == 1 {
            replicas.extend(platform.add(1).await);
        }
        replace(&platform, old, &clerk, &mut customers).await;
        if replicas.len() < 3 {
            replicas.extend(platform.add(1).await);
        }
    }
    customers.await_a_round().await;
    clerk.finish();
    println!("the longest step took {:.1?}", clerk.longest_step());

    let (mut expected, mut files, mut archived) = (Vec::new(), Vec::new(), Vec::new());
    let outcomes = customers.outcomes().await;
    for (customer, outcome) in (0..).zip(&outcomes) {
        assert_eq!((&outcome.end, &*outcome.warnings), (&End::Answered, &[][..]), "{outcome:?}");
        expected.extend(clerk.orders_of(customer));
        let listing: Value = serde_json::from_str(&outcome.text).unwrap();
        files.extend(numbers(listing["stdout"].as_str().unwrap()));
        let path = archive.path().join(format!("{customer}.txt"));
        archived.extend(numbers(&std::fs::read_to_string(path).unwrap()));
    }
    for replica in &replicas {
        platform.terminate(replica);
    }
    for replica in replicas {
        replica.exit().await;
    }
    assert_each_once("payments", bank.0.lock().clone(), &expected);
    assert_each_once("files in sandboxes", files, &expected);
    assert_each_once("edits by the MCP server", archived, &expected);
    audit(database.as_str(), &expected, outcomes.len()).await;
}

/// Stops a replica that has agents in their turns, and waits until those work on other replicas.
async fn replace(platform: &Platform, old: Replica, clerk: &Clerk, customers: &mut Customers) {
    customers.await_a_round().await;
    let guests = loop {
        match clerk.customers_on(old.number) {
            guests if guests.is_empty() => customers.add(1).await,
            guests => break guests,
        }
    };
    let (number, began) = (old.number, Instant::now());
    platform.terminate(&old);
    old.exit().await;
    let exit = began.elapsed();
    let has_moved = async || clerk.customers_on(number).is_empty();
    umbel_testkit::until(PATIENCE, "each turn continues on another replica", has_moved).await;
    println!("replica {number} exited after {exit:.1?}, and {} turns moved", guests.len());
}

/// Checks the ledger and the trail from a process that has only the database and the secret.
async fn audit(database: &str, orders: &[u32], turns: usize) {
    let folder = tempfile::tempdir().unwrap();
    let auditor = App::builder("desk")
        .isolated(folder.path())
        .setting("database.url", database)
        .setting("cluster.secret", SECRET)
        .setting("cluster.listen", "127.0.0.1:0")
        .agents(|it| it.model(Script::new()).policy(lenient()).agent(Agent::new("desk")));
    let auditor = auditor.start().await.unwrap();
    // The shop would pay only once for a repeated request, so this counts the requests.
    let refunds = "SELECT order_number FROM payment, generate_series(1, requests)";
    let refunds: Vec<i64> =
        sqlx::query_scalar(refunds).fetch_all(auditor.database().pool()).await.unwrap();
    assert_each_once("refunds", refunds.iter().map(|it| *it as u32).collect(), orders);

    let trail = auditor.agents("desk").unwrap().trail().clone();
    let verified = trail.verify().await.unwrap();
    assert_eq!((verified.pruned, verified.unsigned_bytes), (0, 0));
    // A chain that lacks its last records would verify too.
    for tool in TOOLS {
        let (action, resource) = (Some("result".into()), Some(tool.into()));
        let results = trail.reader().find(&Query { action, resource, ..Query::default() }).await;
        let listings = if tool == "run" { turns } else { 0 };
        assert_eq!(results.unwrap().len(), orders.len() + listings, "the results of {tool}");
    }
    println!("{turns} turns, {} payments; {verified}", orders.len());
    auditor.shutdown(PATIENCE).await;
}

#[track_caller]
fn assert_each_once(what: &str, found: Vec<u32>, expected: &[u32]) {
    let mut missing = BTreeSet::from_iter(expected);
    let surplus = Vec::from_iter(found.into_iter().filter(|it| !missing.remove(it)));
    assert!(
        missing.is_empty() && surplus.is_empty(),
        "{what}: missing {missing:?}, surplus {surplus:?}"
    );
}

/// Returns the numbers in a text.
fn numbers(text: &str) -> Vec<u32> {
    text.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok()).collect()
}
