//! The program of each node.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use tokio::sync::{RwLock, mpsc};
use tokio::task::JoinSet;
use tokio::time::sleep;
use umbel::durable::{Durables, SqlStore, StoreLog};
use umbel::ownership::Ownership;
use umbel::{Actor, ActorResult, Address, Context, Message, Reply, System};

use super::accounts::{ACCOUNTS, Accounts, attempt};
use super::disk::SlowDisk;
use super::event::{Event, Order, Receipt, View};
use super::recipients::{CALL_WITHIN, Recipients};
use super::{durables, overload};
use crate::Result;
use crate::event::Time;
use crate::nodes::POLL;
use crate::reporting::{Identity, attach, report, watch_lag};
use crate::traces::SpanTraces;

pub(super) const LEAVE_WITHIN: Duration = Duration::from_secs(30);
/// The pause between two requests of one caller.
const PAUSE: Duration = Duration::from_millis(50);
/// The number of concurrent asks in an audit.
const AUDITORS: u32 = 200;

#[derive(Args)]
pub(crate) struct BankArguments {
    #[command(flatten)]
    identity: Identity,
    listen: String,
    /// The version of the program.
    release: String,
    #[arg(long)]
    seed: Vec<String>,
    #[arg(long)]
    voter: Vec<String>,
    #[arg(long)]
    callers: u16,
    #[arg(long)]
    sync_ms: u64,
    /// Let accounts ask other accounts.
    #[arg(long)]
    transfers: bool,
    /// Run durable actors, in this database. Without voters, it has the shared log too.
    #[arg(long)]
    postgres: Option<String>,
    /// Let the durable actors be the recipients of mail.
    #[arg(long)]
    mail: bool,
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Ticket(Reply<Receipt>);

/// The singleton. Its state does not move.
struct Teller {
    process: u32,
}

impl Actor for Teller {
    type Message = Ticket;

    async fn handle(&mut self, Ticket(reply): Ticket, context: &mut Context<Self>) -> ActorResult {
        report(&Event::Serves(context.epoch().ok_or("a singleton has an epoch")?));
        reply.send(Receipt { opened: Time::ZERO, count: 0, process: self.process });
        Ok(())
    }
}

/// Runs a node until it is ordered to leave, or until its standard input ends.
pub(crate) async fn run(arguments: BankArguments) -> Result<()> {
    let BankArguments { identity, release, callers, transfers, .. } = arguments;
    let process = identity.process;
    let (obey, mut orders) = mpsc::unbounded_channel();
    attach(move |order: Order| _ = obey.send(order))?;
    let mut node = identity.node()?.version(release.clone());
    if arguments.mail {
        node = node.system(
            System::builder(identity.host().to_string().as_str()).traces(SpanTraces).start(),
        );
    }
    let node = node.listen(arguments.listen).join(arguments.seed).start().await?;
    report(&Event::Listens(node.address().ok_or("the node does not listen")?));
    let inner = identity.disk().await?;
    let disk = Arc::new(SlowDisk { inner, delay: Duration::from_millis(arguments.sync_ms) });
    let store = match &arguments.postgres {
        Some(url) => Some(SqlStore::open(url).await?),
        None => None,
    };
    let builder = match store.clone().filter(|_| arguments.voter.is_empty()) {
        Some(store) => Ownership::builder(&node).shared_log(StoreLog::new(store)),
        None => Ownership::builder(&node).voters(arguments.voter).storage(disk),
    };
    let ownership = builder.start().await?;
    let teller = ownership.singleton("teller", move || Teller { process }).await?;
    // The trials of mail judge losses, and not the time of an answer.
    let within = arguments.mail.then_some(CALL_WITHIN);
    let accounts = Accounts::offer(&ownership, process, within).await?;

    // Each request holds this lock for reading, so the writer waits until all have their answers.
    let (open, mut tasks) = (Arc::new(RwLock::new(())), JoinSet::new());
    let mut _callers = JoinSet::new();
    let mut recipients = None;
    if let Some(store) = store {
        let durables = Durables::start(&ownership, store).await?;
        if arguments.mail {
            recipients = Some(Recipients::start(&durables, release).await?);
        } else {
            _callers = durables::start(node.system(), &durables, &open).await?;
        }
    }
    for caller in 0..callers {
        tasks.spawn(call_accounts(accounts.clone(), open.clone(), (process, caller), transfers));
    }
    tasks.spawn(call_teller(teller, open.clone(), within));
    tasks.spawn(watch_lag(Event::Lag));
    tasks.spawn(watch_view(ownership, accounts.clone()));
    loop {
        match orders.recv().await {
            Some(Order::Rest) => {
                // The callers must not go on after the leave, while their tasks are being dropped.
                std::mem::forget(open.write().await);
                report(&Event::Rests);
            }
            Some(Order::Audit) => audit(&accounts).await,
            Some(Order::Compute(time)) => overload::run(node.system(), time).await?,
            Some(Order::Act(actions)) => {
                recipients.as_ref().ok_or("the node runs no recipients")?.obey(actions).await;
            }
            Some(Order::Purge(mail)) => {
                let recipients = recipients.as_ref().ok_or("the node runs no recipients")?;
                recipients.purge_until(mail, orders.recv()).await;
            }
            Some(Order::EndPurges) => return Err("the node runs no purges".into()),
            Some(Order::Leave) | None => break,
        }
    }
    let mut left = node.leave(LEAVE_WITHIN).await;
    // All other fields count harm.
    left.stopped = 0;
    if left != Default::default() {
        report(&Event::LeftWith(format!("{left:?}")));
    }
    Ok(())
}

/// Calls accounts of the lower half, which ask those of the upper half. So no asks form a cycle.
async fn call_accounts(accounts: Accounts, open: Arc<RwLock<()>>, id: (u32, u16), transfers: bool) {
    const HALF: u32 = ACCOUNTS / 2;
    for round in 0..=u64::MAX {
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one((id, round));
        let (key, payee) = (random as u32 % ACCOUNTS, HALF + (random >> 32) as u32 % HALF);
        sleep(PAUSE).await;
        let _open = open.read().await;
        accounts.note_and_pay(key, (transfers && key < HALF).then_some(payee)).await;
    }
}

async fn call_teller(teller: Address<Ticket>, open: Arc<RwLock<()>>, within: Option<Duration>) {
    loop {
        sleep(PAUSE).await;
        let _open = open.read().await;
        match within {
            Some(within) => attempt(None, false, teller.ask_within(within, Ticket)).await,
            None => attempt(None, false, teller.ask(Ticket)).await,
        }
    }
}

async fn audit(accounts: &Accounts) {
    let auditors = (0..AUDITORS).map(|first| {
        let accounts = accounts.clone();
        async move {
            for key in (first..ACCOUNTS).step_by(AUDITORS as usize) {
                accounts.pay(key, None).await;
            }
        }
    });
    auditors.collect::<JoinSet<_>>().join_all().await;
    report(&Event::Audited);
}

async fn watch_view(ownership: Ownership, accounts: Accounts) {
    let mut known = None;
    loop {
        let mut shards = BTreeMap::new();
        for holder in accounts.entities.holders().into_iter().flatten() {
            *shards.entry(holder.node.name.to_string()).or_default() += 1;
        }
        let view = View { leader: ownership.leader(), voters: ownership.voters(), shards };
        if known.as_ref() != Some(&view) {
            report(&Event::Sees(known.insert(view).clone()));
        }
        sleep(POLL).await;
    }
}
