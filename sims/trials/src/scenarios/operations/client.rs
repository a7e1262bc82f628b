//! The client of the scenario `operations`. It causes most of the load, and none of its tells and
//! asks may fail.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};
use umbel_cluster::Node;
use umbel_ownership::Ownership;
use umbel_sims::__private::TrialHost;
use umbel_sims::Host;

use super::account::{ALARMED, HOT, IDLE, Order, PAYERS, SLOW};
use super::application::{ACCOUNTS, Checked, Teller};
use super::ledger::Ledger;
use super::witness::Witness;

const PAUSE: Duration = Duration::from_millis(200);

/// Maximum time for the answer of an idle account that has not moved.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// Time after the last operation in which all accepted messages are handled, and all timers fire.
const DRAINS_WITHIN: Duration = Duration::from_secs(10);

pub(super) async fn run(host: Host, node: Node) -> Checked<()> {
    let owned = Ownership::builder(&node).probe(Witness(host.clone())).start().await?;
    let accounts = loop {
        match owned.find_entities(ACCOUNTS).await {
            Ok(Some(accounts)) => break accounts,
            _ => sleep(PAUSE).await,
        }
    };
    let client = Client(Teller::new(host, accounts));
    let epochs = client.read_all().await;
    tokio::join!(
        // A backlog of 10 s.
        client.repeat(Duration::from_secs(10), [HOT; 40], 250),
        client.repeat(Duration::from_secs(2), [SLOW], 1_500),
        client.repeat(Duration::from_millis(700), PAYERS, 200),
        client.probe(epochs),
    );
    // The leases outlast the voters by some seconds, so only a request shows that these still decide.
    while owned.holder(ACCOUNTS).await.is_err() {
        sleep(PAUSE).await;
    }
    client.audit().await;
    Ok(())
}

struct Client(Teller);

impl Client {
    fn harmed(&self, invariant: &'static str, what: String) {
        Ledger::of(&self.0.host, |entry| entry.harmed(invariant, what));
    }

    /// Sends the keys work for this many milliseconds, with a pause after each round.
    async fn repeat(&self, pause: Duration, keys: impl IntoIterator<Item = u64> + Clone, ms: u64) {
        let host = &self.0.host;
        while !host.faults_are_over() {
            for key in keys.clone() {
                if let Err(why) = self.0.tell(key, ms).await {
                    self.harmed("nothing-lost", format!("a tell to {key} has failed: {why}"));
                }
            }
            let _ = timeout(pause, host.wait_for_end_of_faults()).await;
        }
    }

    /// Asks the idle accounts in turn. Only a move of its own may delay an answer.
    async fn probe(&self, mut epochs: Vec<u64>) {
        for key in IDLE.cycle().take_while(|_| !self.0.host.faults_are_over()) {
            let since = Instant::now();
            match self.0.accounts.ask(key, Order::Read).await {
                Ok(epoch) => {
                    let took = since.elapsed();
                    let before = std::mem::replace(&mut epochs[key as usize], epoch);
                    if before == epoch && took > ANSWERS_WITHIN {
                        self.harmed("keys-apart", format!("idle entity {key} took {took:?}"));
                    }
                }
                Err(why) => {
                    self.harmed("nothing-lost", format!("an ask of {key} has failed: {why}"))
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits until every account answers. Returns their epochs.
    async fn read_all(&self) -> Vec<u64> {
        loop {
            let asks = (0..IDLE.end).map(|key| self.0.accounts.ask(key, Order::Read));
            match try_join_all(asks).await {
                Ok(epochs) => return epochs,
                Err(why) => self.harmed("nothing-lost", format!("an ask has failed: {why}")),
            }
            sleep(PAUSE).await;
        }
    }

    /// Looks for lost messages and timers.
    async fn audit(&self) {
        let host = &self.0.host;
        self.read_all().await;
        Ledger::of(host, |entry| entry.ledger.ticked.clear());
        self.eventually("nothing-lost", |ledger| {
            ledger.outstanding().map(|(id, key)| format!("entity {key} has not handled {id:?}"))
        })
        .await;
        self.eventually("timers-move", |ledger| {
            let silent = [SLOW, ALARMED].into_iter().find(|key| !ledger.ticked.contains(key));
            silent.map(|key| format!("the timer of entity {key} has ended"))
        })
        .await;
        sleep(PAUSE).await;
        Ledger::of(host, |entry| entry.check_losses());
    }

    /// Waits until nothing is missing, if everything was planned.
    async fn eventually(
        &self,
        invariant: &'static str,
        missing: impl Fn(&Ledger) -> Option<String>,
    ) {
        let (host, deadline) = (&self.0.host, Instant::now() + DRAINS_WITHIN);
        while !host.is_disturbed()
            && let Some(what) = Ledger::of(host, |it| missing(it.ledger))
        {
            if Instant::now() >= deadline {
                return self.harmed(invariant, what);
            }
            sleep(PAUSE).await;
        }
    }
}
