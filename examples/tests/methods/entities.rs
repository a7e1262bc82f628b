//! Entities with methods.

use std::sync::Mutex;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::methods::Error;
use umbel::ownership::entities::{EntityError, Parting};
use umbel::ownership::{EntityContext, EntityOptions};

use crate::nodes::{SECOND, nodes, owners};

#[derive(Default, Serialize, Deserialize)]
struct Account(i64);

#[umbel::actor(entity(key = u64))]
impl Account {
    pub fn deposit(&mut self, cents: i64) -> i64 {
        self.0 += cents;
        self.0
    }

    pub async fn withdraw(&mut self, cents: i64) -> Result<i64, String> {
        let left = self.0 - cents;
        sleep(SECOND / 100).await;
        if left < 0 {
            return Err("too little is left".into());
        }
        self.0 = left;
        Ok(left)
    }

    pub async fn pay(&mut self, to: AccountRef, cents: i64) -> Result<AccountRef, String> {
        to.deposit(cents).await?;
        self.0 -= cents;
        Ok(to)
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_are_neither_lost_nor_interleaved_while_their_node_leaves() {
    let nodes = nodes().await;
    let [a, b] = owners(&nodes).await;
    let options = || EntityOptions::<Account>::new().shards(4).move_states();
    b.entities_with("accounts", options()).await.unwrap();
    let accounts = a.entities_with("accounts", options()).await.unwrap();
    let all: Vec<_> = (0..10).map(|key| AccountRef::entity(&accounts, key)).collect();
    for account in &all {
        account.deposit(40).tell().await.unwrap();
    }
    let calls =
        all.iter().cycle().take(600).map(async |it| it.withdraw(1).within(60 * SECOND).await);
    let leave = async {
        sleep(SECOND / 10).await;
        nodes[1].leave(30 * SECOND).await
    };
    let (answers, report) = tokio::join!(join_all(calls), leave);
    let paid = answers.iter().filter(|it| it.is_ok()).count();
    let refused = answers.iter().filter(|it| matches!(it, Err(Error::Failed(_)))).count();
    assert_eq!((paid, refused, report.is_clean()), (400, 200, true));
}

#[tokio::test(start_paused = true)]
async fn handles_of_entities_and_of_actors_travel_in_arguments_and_answers() {
    let nodes = nodes().await;
    let [a, b, c] = owners(&nodes).await;
    let options = || EntityOptions::<Account>::new().shards(8);
    let (accounts, _) = tokio::try_join!(
        a.entities_with("accounts", options()),
        b.entities_with("accounts", options())
    )
    .unwrap();
    // The third node runs no entities, and has never looked them up.
    let payer = AccountRef::start(nodes[2].system(), Account(0)).await.unwrap();
    payer.register(&nodes[2], "payer").await.unwrap();
    let payer = AccountRef::resolve(&nodes[0], "payer").await.unwrap();
    for key in 300..308 {
        let (to, from) =
            (AccountRef::entity(&accounts, key), AccountRef::entity(&accounts, key + 100));
        assert_eq!(payer.pay(to.clone(), 1).await.as_ref(), Ok(&to));
        let returned = from.pay(to.clone(), 10).await.unwrap();
        assert_eq!(returned.deposit(0).await, Ok(11));
        to.pay(payer.clone(), 2).await.unwrap();
    }
    assert_eq!(payer.deposit(0).await, Ok(8));
    // Its own shards are of the real type, as soon as it has some.
    let options = options().move_states();
    let own = c.entities_with("accounts", options).await.unwrap();
    while !own.holders().iter().flatten().any(|holder| holder.node == nodes[2].id()) {
        sleep(SECOND).await;
    }
    for key in 0..32 {
        payer.pay(AccountRef::entity(&accounts, key), 1).await.unwrap();
    }
}

type Log = std::sync::Arc<Mutex<Vec<String>>>;

#[derive(Serialize, Deserialize)]
struct Meter {
    ticks: u64,
}

#[umbel::actor(entity(key = String, resources = Log))]
impl Meter {
    async fn start(context: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        if context.key().is_empty() {
            return Err("a meter needs a name".into());
        }
        context.send_interval("tick", SECOND, context.me().tick(2).message())?;
        Ok(Self { ticks: 0 })
    }

    fn started(&self, key: &str, context: &EntityContext<'_, Self>) {
        context.resources().lock().unwrap().push(format!("{key} started"));
    }

    fn arrived(&self, key: String, context: &EntityContext<'_, Self>) {
        context.resources().lock().unwrap().push(format!("{key} arrived"));
    }

    async fn stopped(&mut self, why: Parting, context: &mut EntityContext<'_, Self>) {
        context.resources().lock().unwrap().push(format!("{why:?}"));
    }

    pub fn ticks(&self) -> u64 {
        self.ticks
    }

    #[local]
    fn tick(&mut self, step: u64) {
        self.ticks += step;
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_has_its_hooks_and_takes_its_timers_along() {
    let (nodes, log) = (nodes().await, Log::default());
    let [a, b] = owners(&nodes).await;
    let options = || EntityOptions::<Meter>::with_resources(log.clone()).shards(1).move_states();
    b.entities_with("meters", options()).await.unwrap();
    let meters = a.entities_with("meters", options()).await.unwrap();
    let meter = MeterRef::entity(&meters, "gas");
    assert_eq!(meter.ticks().await, Ok(0));
    sleep(3 * SECOND / 2).await;
    assert!(nodes[1].leave(30 * SECOND).await.is_clean());
    let before = meter.ticks().await.unwrap();
    sleep(3 * SECOND).await;
    assert!(before >= 2);
    assert_eq!(meter.ticks().await, Ok(before + 6));
    assert_eq!(*log.lock().unwrap(), ["gas started", "Moving", "gas arrived"]);

    let mut letters = nodes[0].system().dead_letters();
    assert!(MeterRef::entity(&meters, "").ticks().await.unwrap_err().was_not_handled());
    assert_eq!(&*letters.recv().await.unwrap().message, "Meter::ticks");
}

struct Future;

#[umbel::actor(remote, name = "Meter")]
impl Future {
    pub fn calibrate(&self) {}
}

#[tokio::test(start_paused = true)]
async fn a_method_that_an_entity_lacks_is_refused_without_starting_it() {
    let (nodes, log) = (nodes().await, Log::default());
    let [a, b] = owners(&nodes).await;
    let options = EntityOptions::<Meter>::with_resources(log.clone()).shards(1);
    b.entities_with("meters", options).await.unwrap();
    let meters = a.find_any_entities::<_, String>("meters").await.unwrap().unwrap();
    let why = FutureRef::entity(&meters, "gas").calibrate().await.unwrap_err();
    assert_eq!(why, Error::Unsupported("Meter::calibrate: there is no such method".into()));
    assert!(log.lock().unwrap().is_empty());
}
