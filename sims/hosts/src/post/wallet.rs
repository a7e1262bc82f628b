//! The entities of the post. As in the manual, an epoch protects the row of each, so a lower one fails all calls.

use tokio::time::sleep;
use umbel::App;
use umbel::app::{AppBuilder, Register};
use umbel::database::{Database, Migration, sqlx};
use umbel::ownership::entities::EntityError;
use umbel::ownership::{EntityContext, EntityOptions};

use super::{PAUSE, WITHIN};
use crate::Result;

const TABLE: &str =
    "CREATE TABLE wallet (id TEXT PRIMARY KEY, cents BIGINT NOT NULL, epoch BIGINT NOT NULL)";
const LOAD: &str = "INSERT INTO wallet (id, cents, epoch) VALUES ($1, 0, $2)
    ON CONFLICT (id) DO UPDATE SET epoch = $2 WHERE wallet.epoch <= $2 RETURNING cents";
const SAVE: &str = "UPDATE wallet SET cents = $3 WHERE id = $1 AND epoch = $2 RETURNING cents";

struct Wallet {
    cents: i64,
}

#[umbel::actor(entity(key = String, resources = Database))]
impl Wallet {
    async fn start(context: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        let load = sqlx::query_scalar(LOAD).bind(context.key()).bind(context.epoch() as i64);
        let cents: i64 =
            context.resources().run(async |connection| load.fetch_one(connection).await).await?;
        Ok(Self { cents })
    }

    pub fn balance(&self) -> i64 {
        self.cents
    }

    pub async fn deposit(&mut self, context: &mut EntityContext<'_, Self>) -> Result<i64, String> {
        let save = sqlx::query_scalar(SAVE)
            .bind(context.key())
            .bind(context.epoch() as i64)
            .bind(self.cents + 1);
        let saved: Result<i64, _> =
            context.resources().run(async |connection| save.fetch_one(connection).await).await;
        self.cents = saved.inspect_err(|_| context.stop()).map_err(|why| why.to_string())?;
        Ok(self.cents)
    }
}

pub(super) fn add(post: AppBuilder) -> AppBuilder {
    post.migrations(&[Migration::new(1, "wallet", TABLE)]).register(|module| {
        let database = App::of(module.context())?.database().clone();
        module.entities_with::<Wallet>("wallets", EntityOptions::with_resources(database));
        Ok(())
    })
}

pub(super) async fn deposit(app: &App, key: &str) -> Result<()> {
    let wallets = app.entities::<Wallet>("wallets").await?;
    let wallet = WalletRef::entity(&wallets, key);
    // After a kill, the wallet waits for the lease of its last holder. Only a read may be repeated.
    while let Err(why) = wallet.balance().await {
        eprintln!("{key} does not answer yet: {why}");
        sleep(PAUSE).await;
    }
    wallet.deposit().within(WITHIN).await?;
    Ok(())
}
