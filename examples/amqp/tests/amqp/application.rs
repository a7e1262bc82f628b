//! One of the two programs, and a view of its database.

use std::path::Path;

use umbel::database::sqlx::sqlite::SqliteConnectOptions;
use umbel::database::sqlx::{self, SqlitePool};
use umbel_testkit::until;

use crate::GUARD;
use crate::broker::Broker;
use crate::process::Process;

pub(crate) struct Application {
    pub(crate) process: Process,
    pub(crate) database: SqlitePool,
}

impl Application {
    pub(crate) async fn start(program: &str, folder: &Path, broker: &Broker) -> Self {
        let name = Path::new(program).file_name().unwrap().to_str().unwrap();
        let folder = folder.join(name);
        let file = folder.join("data.db");
        let setting = format!("UMBEL_RUNTIME_MODULES__{}__BROKER", name.to_uppercase());
        let variables = [
            (&*setting, &*broker.url),
            ("DATABASE_URL", &format!("sqlite:{}", file.display())),
            ("UMBEL_RUN_DIR", &format!("{}/run", folder.display())),
        ];
        let process = Process::start(&folder, &[program], &variables);
        until(GUARD, "the program is ready", async || process.output().contains("is ready")).await;
        let options = SqliteConnectOptions::new().filename(file).read_only(true);
        Self { process, database: SqlitePool::connect_lazy_with(options) }
    }

    pub(crate) async fn count(&self, query: &'static str) -> u32 {
        sqlx::query_scalar(query).fetch_one(&self.database).await.unwrap()
    }
}
