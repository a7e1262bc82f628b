//! The entities of the bank. They wait and ask each other, and their states are in memory only.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::__private::Entity;
use umbel::ownership::{Entities, EntityContext, EntityOptions, Ownership};
use umbel::{AskError, Message, Reply};

use super::event::{Event, Receipt};
use crate::Result;
use crate::event::{Failure, Time, now};
use crate::reporting::report;

pub(super) const ACCOUNTS: u32 = 4_000;
pub(super) const SHARDS: u16 = 64;
/// The time for which an account waits in each request. It is long, so that a move finds many
/// accounts in the middle of a request.
const WRITE: Duration = Duration::from_millis(200);

/// A message to an account. Each one raises the account's count.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Entry {
    Note,
    /// Waits, asks the payee if there is one, and answers.
    Pay(Option<u32>, Reply<Receipt>),
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    opened: Time,
    count: u64,
    #[serde(skip)]
    accounts: Arc<OnceLock<Accounts>>,
}

impl Entity for Account {
    type Key = u32;
    type Message = Entry;

    fn started(&mut self, _: &mut EntityContext<'_, Self>) {
        self.opened = now();
    }

    fn handle(&mut self, entry: Entry, context: &mut EntityContext<'_, Self>) {
        let Entry::Pay(payee, reply) = entry else { return self.count += 1 };
        let accounts = self.accounts.clone();
        let work = async move {
            sleep(WRITE).await;
            // A shard can arrive before `entities_with` has returned.
            while accounts.get().is_none() {
                sleep(WRITE).await;
            }
            let accounts = accounts.get().expect("it is set");
            if let Some(payee) = payee {
                accounts.pay(payee, None).await;
            }
            accounts.process
        };
        context.wait(work, |account, process, _| {
            account.count += 1;
            reply.send(Receipt { opened: account.opened, count: account.count, process });
        });
    }
}

/// A handle to the accounts, which reports the outcome of each message.
#[derive(Clone)]
pub(super) struct Accounts {
    pub(super) entities: Entities<Account>,
    process: u32,
    /// The deadline of an ask, in place of the default.
    within: Option<Duration>,
}

impl Accounts {
    pub(super) async fn offer(
        ownership: &Ownership,
        process: u32,
        within: Option<Duration>,
    ) -> Result<Self> {
        let own = Arc::new(OnceLock::new());
        let shared = own.clone();
        let options = EntityOptions::new()
            .shards(SHARDS)
            .passivate_after(Duration::MAX)
            .move_states()
            .prepare(move |account: &mut Account| account.accounts = shared.clone());
        let entities = ownership.entities_with("accounts", options).await?;
        Ok(own.get_or_init(|| Self { entities, process, within }).clone())
    }

    pub(super) async fn pay(&self, key: u32, payee: Option<u32>) {
        attempt(Some(key), false, self.ask(key, payee)).await;
    }

    /// Sends a tell before the ask. The answer then proves that the tell was handled.
    pub(super) async fn note_and_pay(&self, key: u32, payee: Option<u32>) {
        let told = self.entities.tell(key, Entry::Note).await;
        let follows_tell = told.map_err(|why| report(&Event::Refused(why.to_string()))).is_ok();
        attempt(Some(key), follows_tell, self.ask(key, payee)).await;
    }

    async fn ask(&self, key: u32, payee: Option<u32>) -> Result<Receipt, AskError> {
        let request = move |reply| Entry::Pay(payee, reply);
        match self.within {
            Some(within) => self.entities.ask_within(within, key, request).await,
            None => self.entities.ask(key, request).await,
        }
    }
}

pub(super) async fn attempt(
    key: Option<u32>,
    follows_tell: bool,
    ask: impl Future<Output = Result<Receipt, AskError>>,
) {
    let began = Instant::now();
    let failure =
        |why: AskError| Failure { text: why.to_string(), was_not_handled: why.was_not_handled() };
    let outcome = ask.await.map_err(failure);
    report(&Event::Asked { key, follows_tell, took: began.elapsed(), outcome });
}
