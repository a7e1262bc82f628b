//! The random number that keeps the ids of two databases apart.

use std::hash::{BuildHasher, RandomState};

use umbel_database::{Database, OperationError};

use crate::sql::rows::texts;

/// Returns no row for a new database. One that has had actors without an identity has 0, so its turns keep their ids.
const READ: &str =
    "SELECT CAST(coalesce(max(identity), 0) AS TEXT) FROM umbel_identity WHERE version = 1
    HAVING count(*) > 0 OR EXISTS (SELECT 1 FROM umbel_shard) OR EXISTS (SELECT 1 FROM umbel_mail)";

/// Returns the identity of a database, and gives a new database one first.
pub(crate) async fn of(database: &Database) -> Result<i64, OperationError> {
    let mut stored = texts(database, READ.into()).await?;
    if stored.is_empty() {
        // A simulation cannot repeat the database's own random numbers.
        let random = RandomState::new().hash_one(()) >> 1;
        let insert = format!(
            "INSERT INTO umbel_identity (version, identity) VALUES (1, {random}) ON CONFLICT DO NOTHING"
        );
        texts(database, insert).await?;
        stored = texts(database, READ.into()).await?;
    }
    Ok(stored.first().and_then(|it| it.parse().ok()).unwrap_or_default())
}
