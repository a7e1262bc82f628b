//! The statements for the receipts of published events, and for the copies of those events.

use crate::sql::statement::Sql;

/// A step of a purge on PostgreSQL that deletes receipts, and hands those of publications over to the kind `$12`.
///
/// It has the parameters and the result of `umbel_erase_1`, which here only replaces the stamp. The statement does not
/// see that change, so it finds the old stamp unless the step is a repetition.
pub(crate) const ERASE_RECEIPTS: &str = "
    WITH step AS MATERIALIZED (
        SELECT set_config('lock_timeout', '250', true)
        FROM umbel_erase_1($1, $2::int, $3, $4, $5, $6, $7, $8, $9, $10, 0 * $11)),
    visited AS MATERIALIZED (
        SELECT id FROM umbel_receipt WHERE (key, kind || '') = ($3, $1) AND EXISTS (SELECT FROM step)
        AND EXISTS (SELECT FROM umbel_shard WHERE (kind, shard, stamp) = ($1, $2::int, $4)) ORDER BY id LIMIT $10),
    deleted AS (
        DELETE FROM umbel_receipt WHERE (key, kind || '') = ($3, $1) AND id = ANY (ARRAY(SELECT id FROM visited))
        RETURNING id, digest, answer),
    handed_over AS (
        INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
        SELECT $12, id, id, digest, 0, answer FROM deleted WHERE starts_with(id, $13) ON CONFLICT DO NOTHING)
    SELECT json_build_array(CASE WHEN (SELECT count(*) FROM visited) = $10 THEN ARRAY[0, 0] END, 0)::text FROM step";

/// Returns a row if a topic has a shard. `0` is the character after `/`.
const HAS_TOPIC: &str =
    "SELECT '1' FROM umbel_shard WHERE kind > 'topic/' AND kind < 'topic0' LIMIT 1";
pub(super) const TOPICS: Sql = Sql::Query(HAS_TOPIC, HAS_TOPIC);

/// Returns the receipts of one kind that are due.
pub(super) const DUE: Sql = Sql::Query(
    "SELECT json_build_array(kind, key, id, digest, answer)::text FROM umbel_receipt
    WHERE kind = $1 AND until <= $2 ORDER BY until LIMIT $3",
    "SELECT json_array(kind, key, id, digest, json(answer)) FROM umbel_receipt INDEXED BY umbel_receipt_until
    WHERE kind = $1 AND until <= $2 ORDER BY until LIMIT +$3",
);

/// Returns the receipts of all kinds of actors whose `until` is in a range, and whose id has a prefix.
pub(super) const OLD: Sql = Sql::Query(
    "SELECT json_build_array(r.kind, key, id, digest, answer)::text FROM (SELECT DISTINCT kind FROM umbel_shard) s,
        LATERAL (SELECT * FROM umbel_receipt WHERE kind = s.kind AND until BETWEEN $1 AND $2 AND starts_with(id, $3)
            ORDER BY until LIMIT $4) r
    LIMIT $4",
    "SELECT json_array(kind, key, id, digest, json(answer)) FROM umbel_receipt INDEXED BY umbel_receipt_until
    WHERE kind IN (SELECT kind FROM umbel_shard) AND until BETWEEN $1 AND $2 AND instr(id, $3) = 1 LIMIT +$4",
);

/// Deletes a list of receipts. Each item has a kind, a key and an id.
pub(super) const FORGET: Sql = Sql::Change(
    "DELETE FROM umbel_receipt USING json_array_elements($1::json) w
    WHERE (kind || '', key, id) = (w->>0, w->>1, w->>2)",
    "DELETE FROM umbel_receipt WHERE rowid IN (SELECT r.rowid FROM json_each($1) w CROSS JOIN umbel_receipt r
        WHERE r.kind = w.value->>0 AND r.key = w.value->>1 AND r.id = w.value->>2)",
);

/// Changes a list of receipts. Each item has a kind, a key, an id and the new `until`.
pub(super) const POSTPONE: Sql = Sql::Change(
    "UPDATE umbel_receipt SET until = (w->>3)::bigint FROM json_array_elements($1::json) w
    WHERE (kind || '', key, id) = (w->>0, w->>1, w->>2)",
    "WITH new AS MATERIALIZED (
        SELECT r.rowid AS n, w.value->>3 AS until FROM json_each($1) w CROSS JOIN umbel_receipt r
        WHERE r.kind = w.value->>0 AND r.key = w.value->>1 AND r.id = w.value->>2)
    UPDATE umbel_receipt SET until = (SELECT until FROM new WHERE n = umbel_receipt.rowid)
    WHERE rowid IN (SELECT n FROM new)",
);

/// Returns the name of each subscription to a topic, whether it is followed, and its cursor.
pub(super) const SUBSCRIPTIONS: Sql = Sql::Query(
    "SELECT json_build_array(name, followed)::text, cursor FROM umbel_cursor WHERE kind = $1",
    "SELECT json_array(name, followed), cursor FROM umbel_cursor WHERE kind = $1",
);

/// Returns the `id`, `shard`, `due` and `n` of the mail of a kind that has one of some ids.
pub(super) const MAIL: Sql = Sql::Query(
    "SELECT json_build_array(id, shard, due, n)::text FROM umbel_mail
    WHERE kind = $1 AND (id IN (SELECT value::bigint FROM json_array_elements_text($2::json))) IS TRUE",
    "SELECT json_array(id, shard, due, n) FROM umbel_mail
    WHERE kind = $1 AND id IN (SELECT value FROM json_each($2))",
);

/// Deletes a list of dead letters, but for those that were retried. Each item has a shard and an `n`.
pub(super) const DISCARD: Sql = Sql::Change(
    "DELETE FROM umbel_mail USING json_array_elements($2::json) w
    WHERE (kind, shard, due, n) = ($1, (w->>0)::int, 9223372036854775807, (w->>1)::bigint)",
    "DELETE FROM umbel_mail NOT INDEXED
    WHERE n IN (SELECT value->>1 FROM json_each($2)) AND kind = $1 AND due = 9223372036854775807",
);

/// Returns the number, the id and the time of publication of the events of a shard that follow a number.
pub(super) const EVENTS: Sql = Sql::Query(
    "SELECT json_build_array(number, event->'id', event->'at')::text FROM umbel_event
    WHERE (kind, shard) = ($1, $2::int) AND number > $3 ORDER BY number LIMIT $4",
    "SELECT json_array(number, event->>'id', event->>'at') FROM umbel_event INDEXED BY umbel_event_number
    WHERE kind = $1 AND shard = $2 AND number > $3 ORDER BY number LIMIT +$4",
);

/// Deletes a list of events, and keeps their numbers so that no reader misses them. Each item has a shard and a number.
pub(super) const ERASE_EVENTS: Sql = Sql::Change(
    "WITH deleted AS (DELETE FROM umbel_event USING json_array_elements($2::json) w
        WHERE (kind, shard, number) = ($1, (w->>0)::int, (w->>1)::bigint) RETURNING kind, shard, number)
    INSERT INTO umbel_gap (kind, shard, number) SELECT * FROM deleted ON CONFLICT DO NOTHING",
    "INSERT OR IGNORE INTO umbel_gap (kind, shard, number) SELECT $1, value->>0, value->>1 FROM json_each($2);
    DELETE FROM umbel_event WHERE rowid IN (
        SELECT e.rowid FROM json_each($2) w CROSS JOIN umbel_event e INDEXED BY umbel_event_number
        WHERE kind = $1 AND shard = w.value->>0 AND number = w.value->>1)",
);
