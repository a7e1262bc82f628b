//! Entities that keep their states in a database, ask each other, and go on when their node leaves.
//!
//! ```sh
//! cargo run -p umbel-examples --example wallets        # three nodes
//! cargo run -p umbel-examples --example wallets -- 1   # one node
//! ```
//!
//! The nodes share one SQLite file, because they run in one process. Nodes on several machines open a
//! `postgres://` URL instead.

mod dev_cluster;

use std::error::Error;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::database::{Database, Migration, sqlx};
use umbel::ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel::ownership::{EntityContext, EntityOptions};
use umbel::{ActorResult, Message, Reply};

const MIGRATIONS: &[Migration] = &[
    Migration::new(
        1,
        "wallets",
        "CREATE TABLE wallet (
             owner TEXT PRIMARY KEY, cents BIGINT NOT NULL, views BIGINT NOT NULL, epoch BIGINT NOT NULL)",
    ),
    Migration::new(2, "ada", "INSERT INTO wallet VALUES ('ada', 100, 0, 0), ('family', 1000, 0, 0)"),
];

/// The wallet that pays when another one has too little. It asks no other wallet: two entities that
/// ask each other would wait until their deadlines.
const FAMILY: &str = "family";

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Request {
    /// Takes cents out of the wallet. The answer is `false` if there are too few.
    Spend(u32, Reply<bool>),
    View(Reply<i64>),
    Save,
}

struct Wallet {
    /// Saved before each answer.
    cents: i64,
    /// Saved later, because the loss of a few views in a crash does no harm.
    views: i64,
    has_unsaved_views: bool,
}

impl AsyncEntity for Wallet {
    type Key = String;
    type Message = Request;
    type Resources = Database;

    /// Raises the epoch of the row while it reads. From then on, no former holder can change the row.
    async fn start(context: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        let load = sqlx::query_as(
            "INSERT INTO wallet VALUES ($1, 0, 0, $2)
             ON CONFLICT (owner) DO UPDATE SET epoch = $2 WHERE wallet.epoch <= $2
             RETURNING cents, views",
        );
        let load = load.bind(context.key()).bind(i64::try_from(context.epoch())?);
        let row = load.fetch_optional(context.resources().pool()).await?;
        let (cents, views) = row.ok_or("a later holder has loaded this wallet")?;
        Ok(Self { cents, views, has_unsaved_views: false })
    }

    /// An error ends the entity. Its next message loads it again, so no unsaved change survives.
    async fn handle(
        &mut self,
        request: Request,
        context: &mut EntityContext<'_, Self>,
    ) -> ActorResult {
        match request {
            Request::Spend(cents, reply) => reply.send(self.spend(cents, context).await?),
            Request::View(reply) => {
                self.views += 1;
                if !std::mem::replace(&mut self.has_unsaved_views, true) {
                    context.send_after("save", Duration::from_secs(1), Request::Save);
                }
                reply.send(self.cents);
            }
            Request::Save => self.save(context).await?,
        }
        Ok(())
    }

    /// The wallet starts on no other node until this has returned.
    async fn stopped(&mut self, _: Parting, context: &mut EntityContext<'_, Self>) -> ActorResult {
        if self.has_unsaved_views {
            self.save(context).await?;
        }
        Ok(())
    }
}

impl Wallet {
    async fn spend(
        &mut self,
        cents: u32,
        context: &mut EntityContext<'_, Self>,
    ) -> Result<bool, EntityError> {
        if let Ok(missing @ 1..) = u32::try_from(i64::from(cents) - self.cents) {
            // The two wallets save one after the other. If a crash in between must cost nothing, give
            // each payment an id, and repeat it.
            let ask = |reply| Request::Spend(missing, reply);
            if context.key() == FAMILY || !context.entities().ask(FAMILY.into(), ask).await? {
                return Ok(false);
            }
            self.cents += i64::from(missing);
        }
        self.cents -= i64::from(cents);
        self.save(context).await?;
        Ok(true)
    }

    /// Writes the row, unless a later holder has raised its epoch.
    async fn save(&mut self, context: &mut EntityContext<'_, Self>) -> ActorResult {
        let save =
            sqlx::query("UPDATE wallet SET cents = $1, views = $2 WHERE owner = $3 AND epoch = $4");
        let save = save.bind(self.cents).bind(self.views);
        let save = save.bind(context.key()).bind(i64::try_from(context.epoch())?);
        if save.execute(context.resources().pool()).await?.rows_affected() == 0 {
            return Err("a later holder has loaded this wallet".into());
        }
        self.has_unsaved_views = false;
        context.cancel_timer("save");
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let database =
        Database::open(&format!("sqlite://{}/wallets.db", folder.path().display())).await?;
    database.migrate("wallets", MIGRATIONS).await?;

    let mut nodes = Vec::new();
    for (node, owned) in dev_cluster::start().await? {
        let options = EntityOptions::with_resources(database.clone());
        nodes.push((node, owned.entities_with::<Wallet>("wallets", options).await?));
    }
    for (node, wallets) in nodes {
        let paid = wallets.ask("ada".into(), |reply| Request::Spend(60, reply)).await?;
        let left = wallets.ask("ada".into(), Request::View).await?;
        println!("on {}, ada pays 60 cents: {paid}, {left} are left", node.id().name);
        node.leave(Duration::from_secs(30)).await;
    }

    let rows = sqlx::query_as::<_, (String, i64, i64)>(
        "SELECT owner, cents, views FROM wallet ORDER BY owner",
    );
    for (owner, cents, views) in rows.fetch_all(database.pool()).await? {
        println!("saved for {owner}: {cents} cents, {views} views");
    }
    Ok(database.close().await?)
}
