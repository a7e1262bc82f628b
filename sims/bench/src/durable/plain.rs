//! The accounts as rows, with the fewest statements. A write does not read its row first.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use serde::Serialize;
use tokio::sync::Semaphore;
use umbel::database::sqlx::{self, AnyConnection, Connection};
use umbel::database::{Database, DatabaseKind};

use super::account::{Account, Entry, LARGE, Operation, SMALL, Size};
use crate::load::Load;

const SCHEMA: &str = "CREATE TABLE account (key text PRIMARY KEY, state text NOT NULL);
                      CREATE TABLE answer (id bigint PRIMARY KEY, count bigint NOT NULL)";
const UPDATE: &str = "UPDATE account SET state = $1 WHERE key = $2";

pub(super) struct Plain {
    is_sqlite: bool,
    writers: Connections,
    readers: Connections,
    entries: Vec<Entry>,
    writes: AtomicI64,
}

impl Plain {
    pub(super) async fn open(url: &str) -> Result<Arc<Self>> {
        let database = Database::open(url).await?;
        sqlx::raw_sql(SCHEMA).execute(database.pool()).await?;
        let is_sqlite = database.kind() == DatabaseKind::Sqlite;
        let plain = Self {
            is_sqlite,
            // SQLite has one writer, so further connections would only wait for its lock.
            writers: Connections::open(&database, if is_sqlite { 1 } else { 32 }).await?,
            readers: Connections::open(&database, 8).await?,
            entries: (1..=LARGE.entries).map(Entry::new).collect(),
            writes: AtomicI64::new(0),
        };
        let mut transaction = database.pool().begin().await?;
        for size in [SMALL, LARGE] {
            for number in 0..size.accounts {
                let insert = sqlx::query("INSERT INTO account VALUES ($1, $2)");
                let insert = insert.bind(size.key(number)).bind(plain.encode(0, size)?);
                insert.execute(&mut *transaction).await?;
            }
        }
        transaction.commit().await?;
        Ok(Arc::new(plain))
    }

    pub(super) fn load(self: &Arc<Self>, operation: Operation, size: Size) -> Load {
        Load::new(self, move |plain, number| async move {
            match operation {
                Operation::Read => plain.read(size.key(number), size).await,
                _ => plain.write(operation, size.key(number), size).await,
            }
        })
    }

    async fn read(&self, key: String, size: Size) -> Result<()> {
        let mut connection = self.readers.take().await?;
        let select = sqlx::query_scalar("SELECT state FROM account WHERE key = $1").bind(key);
        let state: String = select.fetch_one(&mut connection).await?;
        self.readers.put_back(connection);
        let account: Account = serde_json::from_str(&state)?;
        ensure!(account.entries.len() as u64 == size.entries, "a state is wrong");
        Ok(())
    }

    async fn write(&self, operation: Operation, key: String, size: Size) -> Result<()> {
        let id = self.writes.fetch_add(1, Ordering::Relaxed);
        let state = self.encode(id, size)?;
        let mut connection = self.writers.take().await?;
        let updated = match operation {
            Operation::WriteOnce if self.is_sqlite => {
                let mut transaction = connection.begin().await?;
                let insert = sqlx::query("INSERT INTO answer VALUES ($1, $1)").bind(id);
                insert.execute(&mut *transaction).await?;
                let update = sqlx::query(UPDATE).bind(state).bind(key);
                let updated = update.execute(&mut *transaction).await?;
                transaction.commit().await?;
                updated
            }
            Operation::WriteOnce => {
                let both = "WITH stored AS (INSERT INTO answer VALUES ($3, $3))
                            UPDATE account SET state = $1 WHERE key = $2";
                sqlx::query(both).bind(state).bind(key).bind(id).execute(&mut connection).await?
            }
            _ => sqlx::query(UPDATE).bind(state).bind(key).execute(&mut connection).await?,
        };
        self.writers.put_back(connection);
        ensure!(updated.rows_affected() == 1, "an account is missing");
        Ok(())
    }

    fn encode(&self, count: i64, size: Size) -> Result<String> {
        #[derive(Serialize)]
        struct State<'a> {
            count: i64,
            entries: &'a [Entry],
        }
        Ok(serde_json::to_string(&State {
            count,
            entries: &self.entries[..size.entries as usize],
        })?)
    }
}

/// A stack of idle connections. The pool of sqlx would add round trips to each statement.
struct Connections {
    idle: Mutex<Vec<AnyConnection>>,
    permits: Semaphore,
}

impl Connections {
    async fn open(database: &Database, count: usize) -> Result<Self> {
        let mut idle = Vec::new();
        for _ in 0..count {
            idle.push(database.acquire().await?.detach());
        }
        Ok(Self { idle: Mutex::new(idle), permits: Semaphore::new(count) })
    }

    async fn take(&self) -> Result<AnyConnection> {
        self.permits.acquire().await?.forget();
        Ok(self.idle.lock().expect("no caller panics").pop().expect("each permit has a connection"))
    }

    fn put_back(&self, connection: AnyConnection) {
        self.idle.lock().expect("no caller panics").push(connection);
        self.permits.add_permits(1);
    }
}
