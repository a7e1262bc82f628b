//! An operator's skip of the event at which a projection is stalled.

use crate::StoreError;
use crate::actors::events::oldest_events;

use super::goal::StoredCursor;
use super::place::EventPlace;
use super::{ProjectError, decode, encode, unread};
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;

/// Moves the cursor and writes the record of format 1, unless the projection has gone on. Returns 1 if it has done so.
/// The record has no key and no error, so a purge need not find it.
const SKIP: Sql = Sql::Change(
    "WITH moved AS (UPDATE umbel_cursor SET cursor = $4, error = NULL
        WHERE kind = $1 AND name = $2 AND cursor = $3 AND error IS NOT NULL RETURNING name)
    INSERT INTO umbel_state (kind, key, format, state)
    SELECT $5::text, $6::text, 1, json_build_object('projection', name, 'shard', $7::bigint,
        'number', $8::bigint, 'at', (extract(epoch FROM now()) * 1000)::bigint) FROM moved
    ON CONFLICT (kind, key) DO UPDATE SET state = excluded.state RETURNING '1'::text",
    "INSERT OR REPLACE INTO umbel_state (kind, key, format, state)
    SELECT $5, $6, 1, json_object('projection', name, 'shard', $7, 'number', $8, 'at', unixepoch() * 1000)
    FROM umbel_cursor WHERE kind = $1 AND name = $2 AND cursor = $3 AND error IS NOT NULL;
    UPDATE umbel_cursor SET cursor = $4, error = NULL
    WHERE kind = $1 AND name = $2 AND cursor = $3 AND error IS NOT NULL;
    SELECT CAST(changes() AS TEXT)",
);

/// A skip that waits for its confirmation.
pub struct Skip {
    store: SqlStore,
    /// The arguments of [`SKIP`].
    arguments: Vec<Argument>,
    /// The key of the event's actor.
    pub key: String,
    /// The stored error of the projection.
    pub error: String,
}

impl Skip {
    /// Prepares the skip of an event. Returns `None` unless the projection is stalled, and this is its oldest event.
    ///
    /// # Errors
    /// Returns [`ProjectError::Store`] or [`ProjectError::Cursor`].
    pub async fn prepare(
        store: &SqlStore,
        kind: &str,
        name: &str,
        event: EventPlace,
    ) -> Result<Option<Self>, ProjectError> {
        let stored = store.stored_cursor(kind, name).await?;
        let Some(StoredCursor { json, error: Some(error) }) = stored else { return Ok(None) };
        let cursor = decode(&json)?;
        let page = oldest_events(&cursor, 1, store, kind).await.map_err(unread)?;
        let found = EventPlace::of_only_event(&page).filter(|(place, _)| *place == event);
        let Some((_, key)) = found else { return Ok(None) };
        let arguments = vec![
            kind.into(),
            name.into(),
            Argument::Text(json),
            encode(&page.next),
            Argument::Text(format!("$umbel/skipped/{kind}")),
            Argument::Text(format!("{event} {name}")),
            Argument::Number(event.shard.into()),
            event.number.into(),
        ];
        Ok(Some(Self { store: store.clone(), arguments, key: key.to_owned(), error }))
    }

    /// Moves the cursor past the event, and records that. Returns `false` if the projection has gone on meanwhile.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn commit(self) -> Result<bool, StoreError> {
        Ok(self.store.count(SKIP, self.arguments).await? == 1)
    }
}
