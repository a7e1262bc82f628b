//! The events that a caller waits for, and a projection's standing towards them.

use crate::actors::events::seen_events;
use crate::store::SHARDS;
use crate::{Cursor, Store, StoreError};

use super::decode;
use crate::sql::statement::Sql;
use crate::sql::store::SqlStore;

const KINDS: &str = "SELECT kind FROM umbel_cursor WHERE name = $1 AND followed <> 0 ORDER BY kind";

const CURSOR: Sql = Sql::Query(
    "SELECT json_build_array(error)::text, cursor FROM umbel_cursor WHERE kind = $1 AND name = $2",
    "SELECT json_array(error), cursor FROM umbel_cursor WHERE kind = $1 AND name = $2",
);

/// The events that a kind had at one moment.
pub struct Goal<'a> {
    store: &'a SqlStore,
    kind: &'a str,
    /// The number of the last event of each shard.
    heads: [u64; SHARDS],
}

/// The standing of a projection towards a [`Goal`].
pub enum Standing {
    /// It has applied all events of the goal.
    Reached,
    /// It lacks some of them.
    Behind,
    /// It cannot go on, for this reason.
    Stalled(String),
}

impl<'a> Goal<'a> {
    /// Returns the kinds that have a followed projection of this name.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn kinds(store: &SqlStore, name: &str) -> Result<Vec<String>, StoreError> {
        if super::check_name(name).is_err() {
            return Ok(Vec::new());
        }
        let rows = store.call(Sql::Query(KINDS, KINDS), vec![name.into()]).await?;
        Ok(rows.iter().map(|row| row.text(0).to_owned()).collect())
    }

    /// Returns the goal of all events that are committed now.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn now(store: &'a SqlStore, kind: &'a str) -> Result<Self, StoreError> {
        let after_all = [u64::MAX; SHARDS];
        let heads = store.events(kind, &after_all, 1).await?.heads;
        Ok(Self { store, kind, heads })
    }

    /// Reads the standing of a projection, whichever node runs it.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn standing(&self, name: &str) -> Result<Standing, StoreError> {
        let cursor = match self.store.stored_cursor(self.kind, name).await? {
            None => Cursor::default(),
            Some(StoredCursor { error: Some(why), .. }) => return Ok(Standing::Stalled(why)),
            Some(StoredCursor { json, .. }) => match decode(&json) {
                Ok(cursor) => cursor,
                Err(why) => return Ok(Standing::Stalled(why.to_string())),
            },
        };
        let is_reached =
            seen_events(&cursor).iter().zip(&self.heads).all(|(seen, head)| seen >= head);
        Ok(if is_reached { Standing::Reached } else { Standing::Behind })
    }
}

/// The row of a projection.
pub(super) struct StoredCursor {
    pub(super) json: String,
    /// The reason why the projection is stalled.
    pub(super) error: Option<String>,
}

impl SqlStore {
    /// Reads the row of a projection, and creates none.
    pub(super) async fn stored_cursor(
        &self,
        kind: &str,
        name: &str,
    ) -> Result<Option<StoredCursor>, StoreError> {
        let rows = self.call(CURSOR, vec![kind.into(), name.into()]).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let (error,): (Option<String>,) = row.head()?;
        Ok(Some(StoredCursor { json: row.value().to_owned(), error }))
    }
}
