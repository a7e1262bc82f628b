//! The statement that stores a message in a transaction of the program.

use std::hash::{BuildHasher, RandomState};

use futures_util::future::BoxFuture;
use umbel_database::sqlx::{self, AnyConnection, Executor, PgConnection};

use crate::Letter;
use crate::sql::statement::Argument;
use crate::sql::store::SqlStore;
use crate::store::{Meta, Posted, shard_of};

/// The store has no system, so the database supplies the time.
const ON_SQLITE: &str = "
    INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, meta, layout)
    VALUES ($1, $2, 0, $3, CAST(unixepoch('subsec') * 1000 AS INTEGER), 0, $4, $5, nullif($6, '{}'), 3)";

const ON_POSTGRES: &str = "
    INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, meta, layout)
    VALUES ($1, $2, 0, $3, extract(epoch FROM clock_timestamp()) * 1000, 0, $4, $5::json, nullif($6, '{}')::json, 3)";

impl SqlStore {
    /// Stores a message on a connection to the store's database, so that it commits with the caller's
    /// transaction. The holder of the actor finds it within a second after that.
    ///
    /// ```
    /// # use serde::{Deserialize, Serialize};
    /// # use umbel::database::sqlx;
    /// # use umbel::durable::{Actors, Failure, SqlStore};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Mailer;
    /// # #[umbel::actor(durable)]
    /// # impl Mailer { pub fn welcome(&mut self) {} }
    /// async fn sign_up(store: &SqlStore, mailers: &Actors<Mailer>, name: &str) -> Result<(), Failure> {
    ///     let mut transaction = store.database().begin().await?;
    ///     sqlx::query("INSERT INTO member VALUES ($1)").bind(name).execute(&mut *transaction).await?;
    ///     store.tell_in(&mut transaction, mailers.get(name).welcome()).await?;
    ///     Ok(transaction.commit().await?)
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns the error of the statement, or [`sqlx::Error::Encode`] if the key or the message cannot be
    /// stored.
    pub fn tell_in<'a>(
        &self,
        connection: &'a mut AnyConnection,
        letter: impl Into<Letter>,
    ) -> BoxFuture<'a, Result<(), sqlx::Error>> {
        let insertion = Insertion::of(self, letter.into());
        Box::pin(async move { insertion?.run(connection).await })
    }
}

/// The insertion of mail that is due at once.
pub(crate) struct Insertion {
    store: SqlStore,
    sql: &'static str,
    arguments: Vec<Argument>,
}

impl Insertion {
    pub(crate) fn new(
        store: &SqlStore,
        kind: &str,
        id: i64,
        key: &str,
        message: &str,
        meta: &Meta,
    ) -> Self {
        let sql = if store.postgres().is_some() { ON_POSTGRES } else { ON_SQLITE };
        let shard = i64::from(shard_of(key));
        let meta = serde_json::to_string(meta).expect("texts and numbers can be written as JSON");
        let arguments = vec![
            kind.into(),
            shard.into(),
            id.into(),
            key.into(),
            message.into(),
            Argument::Text(meta),
        ];
        Self { store: store.clone(), sql, arguments }
    }

    /// Returns the insertion of a letter, with the trace context of the calling code.
    pub(crate) fn of(store: &SqlStore, letter: Letter) -> Result<Self, sqlx::Error> {
        // The id is even, because an odd one asks for a stored answer. A simulation cannot repeat SQLite's `random()`.
        let id = RandomState::new().hash_one(()).cast_signed() & !1;
        let posted = letter.traced(store.traces().get()).into_posted(id, 0);
        let Posted { kind, mail } = posted.map_err(|why| sqlx::Error::Encode(why.into()))?;
        Ok(Self::new(store, kind, id, &mail.key, &mail.message, &mail.meta))
    }

    pub(crate) async fn run(self, connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
        connection.execute(self.store.route().statement(self.sql, self.arguments)).await.map(drop)
    }

    pub(crate) async fn run_native(self, connection: &mut PgConnection) -> Result<(), sqlx::Error> {
        self.store.execute_native(connection, self.sql, self.arguments).await.map(drop)
    }
}
