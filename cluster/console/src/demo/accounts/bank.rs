//! The caller of the accounts. It makes the transfers, remembers their answers, and checks the sum.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use umbel_cluster::Node;
use umbel_cluster::observe::text::count;
use umbel_cluster::protocol::NodeName;
use umbel_database::Database;
use umbel_durable::Actors;

use crate::demo::accounts::account::{self, Account, Book, Order, Transfer};
use crate::demo::accounts::reading::Reading;
use crate::demo::live::{OPEN_MAX, Subject};
use crate::demo::story::{Progress, Wording};
use crate::failure::Failure;
use crate::screens::{Ledger, dollars};

/// The keys of the accounts. Their shards spread evenly over three nodes.
const NAMES: [&str; 8] = ["Ada", "Boris", "Chen", "Dara", "Elif", "Femi", "Goran", "Hana"];

const OPENING_DOLLARS: u32 = 12_500;

const OPENED_WITH: u64 = OPENING_DOLLARS as u64 * NAMES.len() as u64;

const TRANSFER_DOLLARS_MAX: u64 = 200;

/// Number of attempts of a request, each of up to 30 s, after which the demo fails.
const ATTEMPTS_MAX: usize = 6;

/// Time from which a transfer counts as one that has waited.
const SLOW: Duration = Duration::from_secs(1);

const READ_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum time for the nodes to join, and for the last deposits to arrive.
const DEADLINE: Duration = Duration::from_secs(60);

pub(super) struct Bank {
    node: Node,
    nodes: usize,
    accounts: Actors<Account>,
    database: Database,
    sent: u64,
    asks: JoinSet<Result<Answer, Failure>>,
    /// The books that follow from the answers alone.
    expected: BTreeMap<&'static str, Book>,
    slow: u64,
    audit: Arc<Mutex<Audit>>,
    pub(super) ledger: watch::Sender<Ledger>,
    /// The task that reads the database, once the accounts are open.
    auditor: JoinSet<()>,
}

/// The comparison of the answers with the database.
#[derive(Clone, Default, Serialize)]
pub(super) struct Audit {
    pub(super) acknowledged: u64,
    pub(super) declined: u64,
    pub(super) applied: u64,
    pub(super) wrong_accounts: usize,
    pub(super) opened_with: u64,
    pub(super) sum: u64,
    pub(super) in_transit: u64,
    pub(super) most_in_transit: u64,
    pub(super) readings: u64,
    pub(super) wrong_readings: u64,
    pub(super) longest_pause_ms: u64,
}

struct Answer {
    transfer: Transfer,
    from: &'static str,
    to: &'static str,
    is_accepted: bool,
    took: Duration,
}

impl Audit {
    pub(super) fn is_correct(&self) -> bool {
        self.acknowledged == self.applied
            && (self.wrong_accounts, self.wrong_readings, self.in_transit) == (0, 0, 0)
    }

    fn add(&mut self, ledger: &Ledger) {
        (self.sum, self.in_transit) = (ledger.sum(), ledger.parts()[1]);
        self.most_in_transit = self.most_in_transit.max(self.in_transit);
        self.readings += 1;
        self.wrong_readings += u64::from(self.sum != self.opened_with);
    }
}

impl Bank {
    /// Creates the database in `folder`. The node only calls accounts, and holds none.
    pub(super) async fn start(node: &Node, folder: &Path, nodes: u16) -> Result<Self, Failure> {
        let (durables, database) = account::connect(node, folder).await?;
        Ok(Self {
            node: node.clone(),
            nodes: nodes.into(),
            accounts: durables.actors(),
            database,
            sent: 0,
            asks: JoinSet::new(),
            expected: NAMES.map(|name| (name, Book::opened(OPENING_DOLLARS))).into(),
            slow: 0,
            audit: Arc::new(Mutex::new(Audit { opened_with: OPENED_WITH, ..Audit::default() })),
            ledger: watch::Sender::default(),
            auditor: JoinSet::new(),
        })
    }

    pub(super) fn audit(&self) -> Audit {
        self.audit.lock().clone()
    }

    /// Returns the number of accounts that a node has last changed.
    pub(super) fn held_by(&self, node: &NodeName) -> usize {
        self.ledger.borrow().accounts.iter().filter(|it| it.node == node.as_str()).count()
    }

    fn send(&mut self) {
        self.sent += 1;
        let below = |end: u64| self.node.system().random() % end;
        let all = NAMES.len() as u64;
        let from = below(all);
        let [from, to] = [from, (from + 1 + below(all - 1)) % all].map(|at| NAMES[at as usize]);
        let dollars = 1 + below(TRANSFER_DOLLARS_MAX) as u32;
        let (transfer, accounts) = (Transfer { number: self.sent, dollars }, self.accounts.clone());
        self.asks.spawn(async move {
            let (began, id) = (Instant::now(), transfer.number.to_string());
            let is_accepted = ask(&accounts, from, &id, Order::Send(transfer, to.into())).await?;
            Ok(Answer { transfer, from, to, is_accepted, took: began.elapsed() })
        });
    }

    fn record(&mut self, Answer { transfer, from, to, is_accepted, took }: Answer) {
        self.slow += u64::from(took >= SLOW);
        let mut audit = self.audit.lock();
        audit.longest_pause_ms = audit.longest_pause_ms.max(took.as_millis() as u64);
        if is_accepted {
            self.expected.entry(from).or_default().withdraw(transfer);
            self.expected.entry(to).or_default().deposit(transfer);
            audit.acknowledged += 1;
        } else {
            audit.declined += 1;
        }
    }
}

impl Subject for Bank {
    const WORDING: Wording = Wording {
        work: "hold durable accounts",
        check: "Money moves between the accounts, and its sum must not change.",
        noticed: "Its link closed",
        after_kill: "Money for its accounts waits in the database until other nodes take them over.",
        during_pause: "Its accounts move to other nodes. If it holds SQLite's lock, all accounts wait.",
        hindered: "Transfers that waited over 1 s",
    };

    const PACE: Duration = Duration::from_millis(20);

    async fn prepare(&mut self) -> Result<(), Failure> {
        if !self.auditor.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        while self.nodes().len() < self.nodes {
            if began.elapsed() > DEADLINE {
                return Err(Failure::new("no node joined in time", "see why with RUST_LOG=debug"));
            }
            sleep(Self::PACE).await;
        }
        let open = |name| ask(&self.accounts, name, "open", Order::Open(OPENING_DOLLARS));
        try_join_all(NAMES.map(open)).await?;
        let (database, audit, shown) =
            (self.database.clone(), self.audit.clone(), self.ledger.clone());
        read(&database, &audit, &shown).await?;
        self.auditor.spawn(async move {
            loop {
                sleep(READ_INTERVAL).await;
                // The screens show the age of the last reading, and the final one reports its error.
                let _ = read(&database, &audit, &shown).await;
            }
        });
        Ok(())
    }

    fn nodes(&self) -> Vec<NodeName> {
        self.node.linked().into_iter().map(|it| it.name).collect()
    }

    fn misses(&self, killed: &NodeName) -> bool {
        self.held_by(killed) > 0
    }

    fn step(&mut self, _: Option<&NodeName>) -> Result<Progress, Failure> {
        while let Some(answer) = self.asks.try_join_next() {
            self.record(answer.map_err(Failure::unexpected)??);
        }
        if self.asks.len() < OPEN_MAX {
            self.send();
        }
        let Audit { acknowledged, sum, wrong_readings, longest_pause_ms, .. } = self.audit();
        Ok(Progress {
            done: acknowledged,
            hindered: self.slow,
            busiest: self.nodes().into_iter().max_by_key(|node| self.held_by(node)),
            so_far: format!(
                "{} are acknowledged so far, the slowest after {longest_pause_ms} ms.",
                count(acknowledged, "transfer")
            ),
            verdict: match wrong_readings {
                0 => format!("the sum is still {}", dollars(sum)),
                wrong => format!("the sum was WRONG in {}", count(wrong, "reading")),
            },
        })
    }

    async fn finish(&mut self) -> Result<(), Failure> {
        self.prepare().await?;
        while let Some(answer) = self.asks.join_next().await {
            self.record(answer.map_err(Failure::unexpected)??);
        }
        self.auditor.shutdown().await;
        let began = Instant::now();
        let accounts = loop {
            let reading = read(&self.database, &self.audit, &self.ledger).await?;
            if reading.in_transit.is_empty() || began.elapsed() > DEADLINE {
                break reading.accounts;
            }
            sleep(READ_INTERVAL).await;
        };
        let is_wrong =
            |name: &&str| accounts.get(*name).map(|it| &it.book) != self.expected.get(name);
        let mut audit = self.audit.lock();
        audit.applied = accounts.values().map(|it| it.book.deposits).sum();
        audit.wrong_accounts = NAMES.into_iter().filter(is_wrong).count();
        Ok(())
    }
}

/// Reads the database, and passes the result to the audit and to the screens.
async fn read(
    database: &Database,
    audit: &Mutex<Audit>,
    shown: &watch::Sender<Ledger>,
) -> Result<Reading, Failure> {
    let reading = Reading::of(database).await?;
    let ledger = reading.ledger(OPENED_WITH);
    audit.lock().add(&ledger);
    shown.send_replace(ledger);
    Ok(reading)
}

/// Asks an account until it answers. The id makes the order take effect once.
async fn ask(
    accounts: &Actors<Account>,
    name: &str,
    id: &str,
    order: Order,
) -> Result<bool, Failure> {
    for _ in 1..ATTEMPTS_MAX {
        if let Ok(answer) = accounts.ask_once(name, id, order.clone()).await {
            return Ok(answer);
        }
    }
    accounts.ask_once(name, id, order).await.map_err(Failure::unexpected)
}
