//! One process of the shop, from its start to its end.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use umbel::durable::{Durables, Failure, SqlStore, StoreLog};
use umbel::http::{HttpServer, Mounted, Routes};
use umbel::ownership::Ownership;
use umbel::{Node, Signal, System};

use crate::provider::Flaky;
use crate::{Shop, report, routes};

const STOP_WITHIN: Duration = Duration::from_secs(20);

/// The settings of one process.
pub struct Settings {
    /// The URL of the database.
    pub database: String,
    /// The address for HTTP.
    pub listen: String,
    /// The time after which an unpaid order is cancelled.
    pub pay_within: Duration,
}

/// The shop's actors, its report and its HTTP server.
pub struct Server {
    system: System,
    node: Option<Node>,
    http: HttpServer,
    _mounted: Mounted,
}

impl Settings {
    /// Starts the shop as the only process.
    ///
    /// # Errors
    /// Fails if the database or the address cannot be used.
    pub async fn alone(&self, system: System) -> Result<Server, Failure> {
        let store = SqlStore::open(&self.database).await?;
        self.serve(Durables::start(&system, store.clone()).await?, store, system).await
    }

    /// Starts the shop on a node of a cluster.
    ///
    /// # Errors
    /// Fails if the database or the address cannot be used.
    pub async fn on(&self, node: &Node) -> Result<Server, Failure> {
        // The database also keeps the ownership, so a node needs no disk.
        let store = SqlStore::open(&self.database).await?;
        let log = StoreLog::new(store.clone());
        let owned = Ownership::builder(node).shared_log(log).start().await?;
        let durables = Durables::start(&owned, store.clone()).await?;
        let server = self.serve(durables, store, node.system().clone()).await?;
        Ok(Server { node: Some(node.clone()), ..server })
    }

    async fn serve(
        &self,
        durables: Durables,
        store: SqlStore,
        system: System,
    ) -> Result<Server, Failure> {
        let provider = Flaky::open(store.database().clone(), system.clone()).await?;
        let shop = Shop::run(&durables, Arc::new(provider), self.pay_within).await?;
        let routes = Routes::new();
        let mounted =
            routes.mount("/shop", routes::routes(&shop).merge(report::start(store).await?))?;
        let http = HttpServer::builder(routes).listen(self.listen.clone()).start().await?;
        Ok(Server { system, node: None, http, _mounted: mounted })
    }
}

impl Server {
    /// Returns the address for HTTP, with the actual port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.http.addresses()[0]
    }

    /// Serves until the process gets a signal, and then finishes its work.
    ///
    /// # Errors
    /// Fails if the process cannot wait for signals.
    pub async fn run(self) -> Result<(), Failure> {
        Signal::next().await?;
        self.http.shutdown(STOP_WITHIN).await;
        match &self.node {
            Some(node) => node.leave(STOP_WITHIN).await,
            None => self.system.shutdown(STOP_WITHIN).await,
        };
        Ok(())
    }
}
