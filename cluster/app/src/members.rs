//! The table in PostgreSQL through which the nodes of a cluster find each other.
//!
//! A row is only an address to dial. The handshake decides whether the peer belongs to the cluster.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::SetOnce;
use tokio::time::timeout;
use umbel_actors::__private::stages::Stage;
use umbel_cluster::protocol::Endpoint;
use umbel_cluster::{Node, SeedSource};
use umbel_database::__private::{Statements, migrate_own};
use umbel_database::{Database, Migration, OperationError};

use crate::closing::Closing;
use crate::error::AppError;

const MIGRATIONS: &[Migration] = &[Migration::new(
    1,
    "members",
    "CREATE TABLE umbel_member (address TEXT PRIMARY KEY, node TEXT NOT NULL, seen TIMESTAMPTZ NOT NULL)",
)];

const RENEW: &str = "
    INSERT INTO umbel_member (address, node, seen) VALUES ($1, $2, now())
    ON CONFLICT (address) DO UPDATE SET node = $2, seen = now()";

const REMOVE_STALE: &str = "
    DELETE FROM umbel_member WHERE address IN
        (SELECT address FROM umbel_member WHERE seen < now() - INTERVAL '30 seconds' FOR UPDATE SKIP LOCKED)";

const OTHERS: &str =
    "SELECT address FROM umbel_member WHERE address <> $1 ORDER BY seen DESC LIMIT 64";

/// Ignores stale rows, and those that an earlier incarnation of this node has left.
const HAS_OTHERS: &str = "
    SELECT EXISTS (SELECT 1 FROM umbel_member
        WHERE address <> $1 AND node <> $2 AND seen >= now() - INTERVAL '30 seconds')";

const REMOVE_OWN: &str = "DELETE FROM umbel_member WHERE address = $1 AND node = $2";

const INTERVAL: Duration = Duration::from_secs(5);

/// A source of seeds that also renews this node's row. It waits for [`Members::enter`], because the node starts before
/// the database is open.
#[derive(Clone, Default)]
pub(crate) struct Members(Arc<SetOnce<Member>>);

#[derive(Clone)]
struct Member {
    database: Database,
    address: String,
    node: String,
}

impl Members {
    pub(crate) async fn migrate(database: &Database) -> Result<(), AppError> {
        migrate_own(database, "umbel-members", MIGRATIONS).await.map(drop).map_err(AppError::start)
    }

    /// Creates the table if it is missing, and keeps the node in it until the end.
    pub(crate) async fn enter(
        &self,
        node: &Node,
        database: &Database,
        closing: &Closing,
    ) -> Result<(), AppError> {
        Self::migrate(database).await?;
        let member = Member {
            database: database.clone(),
            address: node.address().unwrap_or_default(),
            node: node.id().name.to_string(),
        };
        let own = member.clone();
        closing.at(Stage::Flush, "the row in umbel_member", async move {
            // A row that stays is no loss: the other nodes remove it.
            let _ = timeout(Duration::from_secs(1), own.write(REMOVE_OWN)).await;
            Ok(())
        });
        member.announce().await;
        let _ = self.0.set(member);
        Ok(())
    }
}

impl Member {
    /// Writes this node's row, and warns if the table has no other node.
    ///
    /// A node with a wrong URL cannot be told from the first node of a cluster.
    async fn announce(&self) {
        let Self { database, address, node } = self;
        let has_others = async {
            // The write commits before the read, so of the nodes that start together at most one warns.
            self.write(RENEW).await?;
            let read = database.query_scalar(HAS_OTHERS).bind(address).bind(node);
            database
                .transact(async move |it| Ok::<_, OperationError>(read.fetch_one(it).await?))
                .await
        };
        // A short outage must not end the start.
        if !has_others.await.unwrap_or(false) {
            tracing::warn!(
                target: "umbel",
                "this node finds no other node in the database {}; if the cluster runs already, \
                 stop this node and check its database URL",
                database.url(),
            );
        }
    }

    /// Commits a statement on this node's row.
    async fn write(&self, sql: &'static str) -> Result<(), OperationError> {
        let write = self.database.query(sql).bind(&self.address).bind(&self.node);
        self.database.transact(async move |it| Ok(write.execute(it).await.map(drop)?)).await
    }
}

/// The log names a failing source of seeds in this form.
impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the table umbel_member")
    }
}

impl SeedSource for Members {
    async fn seeds(&self) -> io::Result<Vec<Endpoint>> {
        let member = self.0.wait().await;
        // The write commits before the read, so of two nodes that start together at least one finds the other.
        member.write(RENEW).await.map_err(io::Error::other)?;
        let remove = member.database.query(REMOVE_STALE);
        let read = member.database.query_scalar(OTHERS).bind(&member.address);
        let others = member.database.transact(async move |connection| {
            remove.execute(&mut *connection).await?;
            Ok::<_, OperationError>(read.fetch_all(connection).await?)
        });
        let mut others: Vec<String> = others.await.map_err(io::Error::other)?;
        others.sort_unstable();
        Ok(others.into_iter().filter_map(|it| Endpoint::new(it).ok()).collect())
    }

    fn interval(&self) -> Duration {
        INTERVAL
    }
}
