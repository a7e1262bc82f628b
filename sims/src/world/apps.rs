//! Whole applications on simulated machines.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt;
use umbel_app::__private::{SimulatedDatabase, migrate_if_possible, simulate};
use umbel_app::{App, AppBuilder, AppError};
use umbel_cluster::Node;

use super::World;
use crate::client::{Client, UPGRADE_SERVES};
use crate::host::Host;

impl World {
    /// Adds machines that run an application as one cluster: see [`Host::app`]. Needs the feature `app`.
    ///
    /// `app` is called again after each end of a process. Without [`World::postgres`], the database is a real file of
    /// SQLite. Under `check`, that fails only if the test asks for it, by [`World::store_faults`] or in a [plan](World::plan).
    ///
    /// Under `search`, the migrations run once, and seven seeds in eight begin on a copy of the result.
    ///
    /// # Panics
    /// Panics if there would be more machines than [`MACHINES_MAX`](crate::MACHINES_MAX).
    pub fn apps(
        mut self,
        count: usize,
        app: impl Fn() -> AppBuilder + Send + Sync + 'static,
    ) -> Self {
        let app = Arc::new(app);
        let migrated = app.clone();
        self.migrations.push(Arc::new(move |host, folder| {
            let migrating = migrate_if_possible(host.place_app(migrated(), folder));
            migrating.map(|done| done.map_err(|why| why.to_string())).boxed()
        }));
        self.apps += count;
        self.nodes(count, move |host| start(host, app()))
    }

    /// Adds a [workload](World::workload) that calls the routes of the applications. It fails the run by a panic.
    ///
    /// # Panics
    /// Panics if there would be more machines than [`MACHINES_MAX`](crate::MACHINES_MAX).
    pub fn client<F>(self, work: impl Fn(Client) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.workload(move |host, _| work(Client::new(host)).map(Ok::<_, Infallible>))
    }

    /// Sets the new version of the application, as [`World::upgrade_to`] does for other programs.
    ///
    /// Under `search`, one seed in four draws no other fault. A [`Client`]'s request must then get no status 500.
    ///
    /// # Panics
    /// Panics if there is no machine without a new version.
    pub fn upgrade_apps_to(self, app: impl Fn() -> AppBuilder + Send + Sync + 'static) -> Self {
        let world = self.upgrade_to(move |host| start(host, app()));
        world.invariant(UPGRADE_SERVES, |it| {
            it.shared.map_or(Ok(()), |it| it.fleet().holds(UPGRADE_SERVES))
        })
    }
}

impl Host {
    /// Starts an application on this machine. A program of [`World::nodes`] returns its [`App::node`].
    ///
    /// Machine 0 serves the routes at `http://n0:8080`. The database is [`World::postgres`], or else one file of
    /// SQLite in the [shared directory](Host::shared_directory). The application reads no environment and no file of settings, and
    /// ignores configured addresses, folders, certificates and voters.
    ///
    /// # Errors
    /// Returns the error of [`AppBuilder::start`]. Under `search`, that fails if `database.url` names PostgreSQL and
    /// the world has none.
    pub async fn app(&self, app: AppBuilder) -> Result<App, AppError> {
        let app = self.place_app(app, &self.shared_directory()).start().await?;
        // A new version may have another name.
        let has_upgrade = self.shared().plan().first_upgrade().is_some();
        let mut fleet = self.shared().fleet();
        if !has_upgrade && self.number() < fleet.clients_from {
            fleet.apps.insert(app.name().to_owned());
        }
        Ok(app)
    }

    fn place_app(&self, app: AppBuilder, folder: &Path) -> AppBuilder {
        let has_postgres = self.shared().store().databases.postgres.is_some();
        let database = match (has_postgres, self.shared().fleet().is_searched) {
            (true, _) => SimulatedDatabase::Postgres(World::POSTGRES_URL),
            (false, true) => SimulatedDatabase::SqliteUnlessPostgres,
            (false, false) => SimulatedDatabase::Sqlite,
        };
        simulate(app, self.node(), folder, database)
    }
}

async fn start(host: Host, app: AppBuilder) -> Result<Node, AppError> {
    Ok(host.app(app).await?.node().clone())
}
