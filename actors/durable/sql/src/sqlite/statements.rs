//! The statements of SQLite. They have the parameters and results of the functions in `postgres/1.sql`.
//!
//! `CROSS JOIN` and `INDEXED BY` fix each plan, so statistics of a small table cannot change it. The outer
//! loop is always the list of the request, which gives the rows their order without a sort.
//!
//! SQLite would compile a statement with `LIMIT $1` again for each call. `LIMIT +$1` avoids that.
//!
//! In newer releases of SQLite, JSON that leaves a subquery is plain text. It needs `json(..)` to be nested.

/// Expands to the columns of a row of mail `m`.
macro_rules! mail {
    () => {
        "json_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error), m.message"
    };
}

/// Expands to a table `s` of all shards.
macro_rules! shards {
    () => {
        "WITH RECURSIVE s (shard) AS (SELECT 0 UNION ALL SELECT shard + 1 FROM s WHERE shard < 63) "
    };
}

pub(crate) const CLAIM: &str = "
    INSERT INTO umbel_shard (kind, shard, stamp, version, events)
    SELECT $1, value, $3, 1, 0 FROM json_each($2) WHERE true
    ON CONFLICT (kind, shard) DO UPDATE SET stamp = $3, version = version + 1;
    SELECT json_array(shard, version, events)
    FROM json_each($2) w CROSS JOIN umbel_shard WHERE kind = $1 AND shard = w.value";

/// Returns the first shard that lacks its old stamp, and whether the commit is a repetition.
pub(super) const CHECK_SHARDS: &str = "
    SELECT json_array(value->>'shard',
        EXISTS (SELECT 1 FROM umbel_shard WHERE kind = $1 AND shard >= value->>'shard' AND stamp = $2))
    FROM json_each($3)
    WHERE value->>'stamp' IS NOT (SELECT stamp FROM umbel_shard WHERE kind = $1 AND shard = value->>'shard')
    LIMIT 1;";

/// Returns the shard of the first mail that is missing, and deletes the mail.
pub(super) const TAKE: &str = "
    SELECT json_array(w.value->>'shard', 0) FROM json_each($4) w
    WHERE (SELECT m.kind = $1 AND m.due = w.value->>'due' AND m.id = w.value->>'id'
        FROM umbel_mail m WHERE m.n = w.value->>'n') IS NOT 1
    LIMIT 1;
    DELETE FROM umbel_mail WHERE n IN (SELECT value->>'n' FROM json_each($4));";

pub(super) const STAMP: &str = "
    INSERT OR REPLACE INTO umbel_shard (kind, shard, stamp, version, events)
    SELECT $1, value->>'shard', $2, value->>'version', value->>'events' FROM json_each($3);";

pub(super) const FORGET: &str = "
    DELETE FROM umbel_mail WHERE n IN (
        SELECT m.n FROM json_each($5) w CROSS JOIN umbel_mail m INDEXED BY umbel_mail_name
        WHERE m.kind = $1 AND m.key = w.value->>0 AND m.name = w.value->>1);";

pub(super) const DELETE: &str = "
    DELETE FROM umbel_mail WHERE n IN (
        SELECT m.n FROM json_each($6) w CROSS JOIN umbel_mail m INDEXED BY umbel_mail_name
        WHERE m.kind = $1 AND m.key = w.value AND m.name IS NOT NULL);
    DELETE FROM umbel_state WHERE rowid IN (
        SELECT s.rowid FROM json_each($6) w CROSS JOIN umbel_state s INDEXED BY umbel_state_key
        WHERE s.kind = $1 AND s.key = w.value);";

pub(super) const WRITE_STATES: &str = "
    INSERT INTO umbel_state (kind, key, format, state)
    SELECT $1, value->>'key', value->>'format', value->>'state' FROM json_each($7) WHERE true
    ON CONFLICT (kind, key) DO UPDATE SET format = excluded.format, state = excluded.state;";

pub(super) const POST: &str = "
    INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, name, repeat, error, message)
    SELECT value->>'kind', value->>'shard', value->>'due', value->>'id', value->>'sent', value->>'attempts',
        value->>'key', value->>'name', value->>'repeat', value->>'error', value->>'message'
    FROM json_each($8);";

pub(super) const WRITE_RECEIPTS: &str = "
    INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
    SELECT $1, value->>'key', value->>'id', value->>'digest', value->>'until', value->>'answer'
    FROM json_each($9);";

pub(super) const WRITE_EVENTS: &str = "
    INSERT INTO umbel_event (kind, shard, number, at, key, event)
    SELECT $1, value->>'shard', value->>'number', value->>'at', value->>'key', value->>'event'
    FROM json_each($10);";

pub(super) const READ_STATES: &str = "
    SELECT json_array(w.key, s.format), s.state
    FROM json_each($3) w CROSS JOIN umbel_state s INDEXED BY umbel_state_key
    WHERE s.kind = $1 AND s.key = w.value";

pub(super) const READ_RECEIPTS: &str = "
    SELECT json_array(w.key, r.digest), r.answer
    FROM json_each($4) w CROSS JOIN umbel_receipt r INDEXED BY umbel_receipt_id
    WHERE r.kind = $1 AND r.key = w.value->>0 AND r.id = w.value->>1";

/// SQLite has no `LATERAL`, so a subquery passes the numbers of each shard's mail as JSON.
pub(super) const READ_MAIL: &str = concat!(
    "SELECT ",
    mail!(),
    " FROM json_each($5) w CROSS JOIN json_each((SELECT json_group_array(n) FROM (
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_due
            WHERE kind = $1 AND shard = w.value AND due BETWEEN 1 AND $7
            AND key NOT IN (SELECT value FROM json_each($6)) ORDER BY due, n LIMIT +$8)
        UNION ALL
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_due
            WHERE kind = $1 AND shard = w.value AND due = 0
            AND key NOT IN (SELECT value FROM json_each($6)) ORDER BY n LIMIT +$8)
    ))) found CROSS JOIN umbel_mail m WHERE m.n = found.value"
);

pub(super) const READ_SHARDS: &str = "
    SELECT json_array(
        json((SELECT json_group_array((SELECT stamp FROM umbel_shard WHERE kind = $1 AND shard = w.value))
            FROM json_each($2) w)),
        json((SELECT json_group_array((SELECT due FROM umbel_mail INDEXED BY umbel_mail_due
                WHERE kind = $1 AND shard = w.value AND due > $7 AND due < 9223372036854775807
                ORDER BY due LIMIT 1))
            FROM json_each($5) w)))";

pub(crate) const EVENTS: &str = "
    SELECT json_group_array(json_array(shard, events)), '' FROM umbel_shard WHERE kind = $1
    UNION ALL
    SELECT json_array(e.shard, e.number, e.at, e.key), e.event
    FROM json_each($2) w CROSS JOIN json_each((SELECT json_group_array(place) FROM (
        SELECT rowid AS place FROM umbel_event INDEXED BY umbel_event_number
        WHERE kind = $1 AND shard = w.key AND number > w.value ORDER BY number LIMIT +$3
    ))) found CROSS JOIN umbel_event e WHERE e.rowid = found.value";

pub(crate) const STATES: &str = "
    SELECT json_array(key, format), state FROM umbel_state INDEXED BY umbel_state_key
    WHERE kind = $1 AND key > $2 ORDER BY key LIMIT +$3";

/// A comparison of `(due, n)` would seek by `due` alone, so each shard has two ranges.
pub(crate) const MAIL: &str = concat!(
    "SELECT ",
    mail!(),
    " FROM json_each($2) w CROSS JOIN json_each((SELECT json_group_array(n) FROM (
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_due
            WHERE kind = $1 AND shard = w.value->>0 AND due = w.value->>1 AND n > w.value->>2
            ORDER BY n LIMIT +$3)
        UNION ALL
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_due
            WHERE kind = $1 AND shard = w.value->>0 AND due > w.value->>1 ORDER BY due, n LIMIT +$3)
    ))) found CROSS JOIN umbel_mail m WHERE m.n = found.value LIMIT +$3"
);

/// Returns the numbers of deleted receipts and events.
pub(crate) const SWEEP: &str = concat!(
    "DELETE FROM umbel_receipt WHERE rowid IN (
        SELECT rowid FROM umbel_receipt INDEXED BY umbel_receipt_until WHERE kind = $1 AND until < $2 LIMIT +$4);
    SELECT CAST(changes() AS TEXT);",
    shards!(),
    "DELETE FROM umbel_event WHERE rowid IN (
        SELECT e.rowid FROM s CROSS JOIN umbel_event e INDEXED BY umbel_event_number
        WHERE $3 > 0 AND e.kind = $1 AND e.shard = s.shard AND e.number < (
            SELECT coalesce(min(number) FILTER (WHERE at >= $3), max(number) + 1) FROM (
                SELECT number, at FROM umbel_event INDEXED BY umbel_event_number
                WHERE kind = $1 AND shard = s.shard ORDER BY number LIMIT +$5)));
    SELECT CAST(changes() AS TEXT)"
);

/// Expands to the condition for the chosen dead letters, and to the query of their number.
macro_rules! dead {
    () => {
        " WHERE n IN (SELECT m.n FROM s CROSS JOIN umbel_mail m INDEXED BY umbel_mail_due
            WHERE m.kind = $1 AND m.shard = s.shard AND m.due = 9223372036854775807 AND m.id BETWEEN $2 AND $3);
        SELECT CAST(changes() AS TEXT)"
    };
}

pub(crate) const RETRY: &str =
    concat!(shards!(), "UPDATE umbel_mail SET due = 0, attempts = 0, sent = $4", dead!());

pub(crate) const DISCARD: &str = concat!(shards!(), "DELETE FROM umbel_mail", dead!());

pub(crate) const SURVEY: &str = concat!(
    shards!(),
    ", k (name) AS (SELECT '' UNION ALL
        SELECT (SELECT kind FROM umbel_mail INDEXED BY umbel_mail_due WHERE kind > k.name ORDER BY kind LIMIT 1)
        FROM k WHERE k.name IS NOT NULL)
    SELECT json_array(k.name,
        (SELECT count(*) FROM (SELECT 1 FROM s CROSS JOIN umbel_mail m INDEXED BY umbel_mail_due
            WHERE m.kind = k.name AND m.shard = s.shard AND m.due = 9223372036854775807 LIMIT +$2)),
        (SELECT min(since) FROM (
            SELECT (SELECT sent FROM umbel_mail INDEXED BY umbel_mail_due
                WHERE kind = k.name AND shard = s.shard AND due = 0 ORDER BY n LIMIT 1) AS since FROM s
            UNION ALL
            SELECT (SELECT due FROM umbel_mail INDEXED BY umbel_mail_due
                WHERE kind = k.name AND shard = s.shard AND due BETWEEN 1 AND $1 ORDER BY due LIMIT 1) FROM s)))
    FROM k WHERE k.name > ''"
);
