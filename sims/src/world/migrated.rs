//! The migrated database on which the runs of a search begin.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::World;
use crate::fault::Faults;
use crate::host::Host;
use crate::outcome::Outcome;
use crate::seen::Seen;
use crate::twice::Take;

/// One seed in so many begins on an empty database, so that faults strike the migrations too.
const EMPTY_ONE_IN: u64 = 8;

/// The time between the migrations and the runs. A row must not be newer than the clock of any machine in a run.
const BEFORE_RUNS: Duration = Duration::from_secs(60);

/// The migrations of an application. It gets the folder for its file of SQLite.
pub(super) type Migrate =
    Arc<dyn Fn(&Host, &Path) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// A folder with the databases of a world after its migrations.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Migrated(pub(super) PathBuf);

impl Migrated {
    /// Returns the folder with the files of the shared directory.
    pub(crate) fn files(&self) -> PathBuf {
        self.0.join("files")
    }

    /// Returns the folder of PostgreSQL's data.
    pub(crate) fn postgres(&self) -> PathBuf {
        self.0.join("postgres")
    }
}

impl World {
    /// Returns whether this seed begins on the copy. Seed 0 does not, so that the check of determinism covers the migrations.
    pub(super) fn begins_migrated(&self) -> bool {
        !self.migrations.is_empty() && !self.seed.is_multiple_of(EMPTY_ONE_IN)
    }

    /// Runs the migrations in a world without faults, and leaves its databases in the folder.
    ///
    /// That world has its own seed, so the result is the same whichever run asks for it first.
    pub(super) fn migrate(&self, into: &Migrated) -> (Outcome, Seen) {
        let (migrations, files) = (self.migrations.clone(), into.files());
        fs::create_dir(&files).expect("the directory for temporary files is writable");
        let world = World { is_alone: self.is_alone, earlier_by: BEFORE_RUNS, ..World::new(0) };
        let world = world.faults(Faults::none()).lasts(Duration::from_millis(100));
        let world = world.workload(move |host, _| {
            let all: Vec<_> = migrations.iter().map(|migrate| migrate(&host, &files)).collect();
            async move {
                for migrate in all {
                    migrate.await?;
                }
                Ok::<_, String>(())
            }
        });
        let world = if self.has_postgres { world.postgres() } else { world };
        let (server, backends) = world.start_postgres().unzip();
        let taken = world.take_with(Take::First, backends);
        if let Some(server) = server.filter(|_| taken.0.ok) {
            server
                .keep(&into.postgres())
                .unwrap_or_else(|why| panic!("cannot stop PostgreSQL: {why}"));
        }
        taken
    }
}
