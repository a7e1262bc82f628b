//! A PostgreSQL server as a primary or a streaming standby, and the billing's rows in it.

use std::collections::BTreeMap;

use umbel::database::sqlx::{Executor, Row};
use umbel::database::{Database, DatabaseOptions};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use super::LIMIT;
use super::application::v2;

/// The subscription of each customer, as version 2 reads it.
pub(super) type Subscriptions = BTreeMap<String, v2::Subscription>;

/// A server, and the test's connections to it. Dropping it stops the server.
pub(super) struct Postgres {
    database: Database,
    server: Server,
}

impl Postgres {
    /// Starts a primary. Returns `None` if PostgreSQL is not installed.
    pub(super) async fn start() -> Option<Self> {
        Some(Self::connect(Server::start()?).await)
    }

    async fn connect(server: Server) -> Self {
        let mut options = DatabaseOptions::new(server.url("postgres").as_str().parse().unwrap());
        options.open_within = LIMIT;
        options.acquire_within = LIMIT;
        Self { database: Database::open_with(options).await.unwrap(), server }
    }

    /// Starts an asynchronous standby.
    pub(super) async fn start_standby(&mut self) -> Self {
        Self::connect(self.server.start_standby()).await
    }

    /// Returns a URL that names both servers.
    pub(super) fn url_with(&self, standby: &Self) -> String {
        let [first, second] = [self, standby].map(|it| {
            let url = it.server.url("postgres");
            url.query_pairs().find(|(name, _)| name == "host").unwrap().1.into_owned()
        });
        self.server.url("postgres").as_str().replace(&first, &format!("{first},{second}"))
    }

    /// Disconnects this standby from its primary, so that it receives no later commit.
    pub(super) async fn stop_replication(&self) {
        self.query("ALTER SYSTEM SET primary_conninfo = ''").await;
        self.query("SELECT pg_reload_conf()::text").await;
        let receivers = "SELECT status FROM pg_stat_wal_receiver";
        until(LIMIT, "the replication stops", async || self.query(receivers).await.is_empty())
            .await;
    }

    /// Starts the promotion of this standby.
    pub(super) async fn promote(&self) {
        assert_eq!(self.query("SELECT pg_promote(wait => false)::text").await, ["true"]);
    }

    pub(super) async fn subscriptions(&self) -> Subscriptions {
        let states = "SELECT json_object_agg(key, state::json)::text FROM umbel_state
            WHERE kind = 'Subscription'";
        serde_json::from_str(&self.query(states).await[0]).unwrap()
    }

    pub(super) async fn dead_letters(&self) -> Vec<String> {
        self.query("SELECT message::text FROM umbel_mail WHERE due = 9223372036854775807").await
    }

    pub(super) async fn has_waiting_mail(&self) -> bool {
        let waiting = "SELECT key FROM umbel_mail WHERE due < 9223372036854775807 LIMIT 1";
        !self.query(waiting).await.is_empty()
    }

    /// Returns the first column of each row.
    async fn query(&self, sql: &'static str) -> Vec<String> {
        let rows = self.database.pool().fetch_all(sql).await.expect(sql);
        rows.iter().map(|row| row.get(0)).collect()
    }
}
