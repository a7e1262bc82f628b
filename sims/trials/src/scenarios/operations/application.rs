//! The program of each node: it runs accounts, and sends to them until its end.

use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use umbel_actors::TellError;
use umbel_cluster::Node;
use umbel_ownership::{Entities, EntityOptions, Ownership};
use umbel_sims::Host;

use super::account::{Account, HOT, IDLE, Order};
use super::ledger::Ledger;
use super::witness::Witness;

pub(super) const ACCOUNTS: &str = "accounts";

/// Pause between two tells of a node.
const PAUSE: Duration = Duration::from_millis(400);

pub(super) type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The sender of one process. Only one of its tasks may send to each key.
pub(super) struct Teller {
    pub(super) host: Host,
    pub(super) accounts: Entities<Account>,
    sent: AtomicU64,
}

/// Starts a node, and returns it when it is ready for the next operation.
pub(super) async fn start(host: Host) -> Checked<Node> {
    let node = host.node().start().await?;
    let owned = Ownership::builder(&node).probe(Witness(host.clone())).start().await?;
    let options = EntityOptions::with_resources(host.clone()).shards(4).queue_capacity(8);
    let teller = Teller::new(host, owned.entities_with(ACCOUNTS, options.move_states()).await?);
    tokio::spawn(serve(teller, node.clone()));
    Ok(node)
}

/// Sends orders and counts dead letters, until the node has left.
async fn serve(teller: Teller, node: Node) {
    let (host, mut letters) = (&teller.host, node.system().dead_letters());
    let _survivor = Survivor::new(host, &node);
    let sends = async {
        for round in (0..).take_while(|_| !host.faults_are_over()) {
            let key = if round % 2 == 0 { HOT } else { IDLE.start + round / 2 % 8 };
            // A node that leaves may refuse its own tells.
            let _ = teller.tell(key, 0).await;
            sleep(PAUSE).await;
        }
        std::future::pending().await
    };
    let counts = async {
        while let Some(letter) = letters.recv().await {
            host.note(&letter);
            if letter.to.contains(ACCOUNTS) {
                Ledger::of(host, |entry| entry.dead_letters(letter.count));
            }
        }
    };
    // The subscription ends with the system.
    tokio::select! {
        biased;
        () = counts => Ledger::of(host, |entry| entry.left()),
        () = sends => {}
    }
}

impl Teller {
    pub(super) fn new(host: Host, accounts: Entities<Account>) -> Self {
        Self { host, accounts, sent: AtomicU64::new(0) }
    }

    /// Sends an account work for this many milliseconds.
    pub(super) async fn tell(&self, key: u64, ms: u64) -> Result<(), TellError<Order>> {
        let Self { host, accounts, sent } = self;
        let id = ((host.number(), host.life()), sent.fetch_add(1, Ordering::Relaxed));
        accounts.tell(key, Order::Work(id, ms)).await?;
        let (holders, name) = (accounts.holders().into_iter().flatten(), host.name());
        let held: Vec<_> = holders.filter(|it| it.node.name == name).map(|it| it.epoch).collect();
        Ledger::of(host, |entry| entry.accepted(key, id, &held));
        Ok(())
    }
}

/// The mark of a process among the survivors. The process loses it when it is killed.
struct Survivor<'a>(&'a Host, &'a Node);

impl<'a> Survivor<'a> {
    fn new(host: &'a Host, node: &'a Node) -> Self {
        Ledger::of(host, |entry| entry.ledger.survivors.insert((host.number(), host.life())));
        Self(host, node)
    }
}

impl Drop for Survivor<'_> {
    fn drop(&mut self) {
        let Self(host, node) = self;
        if !node.system().is_stopping() {
            Ledger::of(host, |entry| entry.ledger.survivors.remove(&(host.number(), host.life())));
        }
    }
}
