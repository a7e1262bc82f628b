//! A real PostgreSQL in a world.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::World;
use crate::plan::AnyFault;
use crate::postgres::serve;
use crate::store_fault::StoreFault;

/// The host name of the server.
const NAME: &str = "postgres";

impl World {
    /// The URL by which the programs of a world reach [its PostgreSQL](World::postgres).
    pub const POSTGRES_URL: &str = "postgres://postgres@postgres:5432/postgres?sslmode=disable";

    /// Adds a machine with a real PostgreSQL, which has an empty database at [`World::POSTGRES_URL`]. Each application
    /// of the world uses it instead of SQLite, with the other settings of its `[database]`.
    ///
    /// Each run starts its own server from the programs that are installed, of release 15 or later. The seed decides
    /// how transactions overlap. Clocks, timeouts, deadlocks and random numbers follow the world, so a run repeats.
    /// All [`StoreFault`](crate::StoreFault)s but a restore strike the server, also those that seeds draw by default.
    ///
    /// ```no_run
    /// use umbel::database::Database;
    /// use umbel_sims::World;
    ///
    /// umbel_sims::check(|world| {
    ///     world.postgres().system(|_, _| async { Database::open(World::POSTGRES_URL).await.map(drop) })
    /// });
    /// ```
    ///
    /// # Panics
    /// Panics if the world has a host with the name `postgres`, or would have more machines than
    /// [`MACHINES_MAX`](crate::MACHINES_MAX). A run panics if it cannot start the server.
    pub fn postgres(mut self) -> Self {
        assert!(
            self.outside.iter().all(|(it, _)| it != NAME),
            "the world has a host {NAME:?} already"
        );
        self.has_room_for(1);
        let program = |host| serve(host).map(|Err(why)| Err(why.to_string())).boxed();
        self.outside.push((NAME.to_owned(), Arc::new(program)));
        self.has_postgres = true;
        self
    }
}

/// Moves the world of a scenario from the simulated store to PostgreSQL, which needs sockets and cannot be restored.
pub fn on_postgres(world: World) -> World {
    let mut plan = world.all_planned();
    plan.0.retain(|it| !matches!(it.fault, AnyFault::Store(StoreFault::Restored { .. })));
    // Each request to the server takes two steps.
    World { is_strict: false, step: Duration::from_millis(1), ..world.plan(plan).postgres() }
}
