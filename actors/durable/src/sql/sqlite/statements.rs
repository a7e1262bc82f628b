//! The statements of SQLite. They have the parameters and results of the functions in `postgres/functions-3.sql`.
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
        "json_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error, m.meta), m.message"
    };
}

/// Expands to a table `s` of all shards.
macro_rules! shards {
    () => {
        "WITH RECURSIVE s (shard) AS (SELECT 0 UNION ALL SELECT shard + 1 FROM s WHERE shard < 63) "
    };
}

/// Expands to a check. If the query has a row, the check returns that, and then fails, which ends its script.
/// Only a trigger can call `RAISE`, so the error is that of malformed JSON.
macro_rules! check {
    ($query:literal) => {
        concat!(
            "WITH objection (head) AS (",
            $query,
            " LIMIT 1) SELECT json(iif(r.key = 0, head, '!')) FROM objection CROSS JOIN json_each('[0,1]') r;"
        )
    };
}

/// Expands to the packed or escaped value of an entry in a commit.
macro_rules! value {
    ($name:literal) => {
        concat!(
            "coalesce(CAST(substr($11, value->>'start', value->>'bytes') AS TEXT), value->>'",
            $name,
            "')"
        )
    };
}

pub(crate) const CLAIM: &str = "
    INSERT INTO umbel_shard (kind, shard, stamp, version, events, layout)
    SELECT $1, value, $3, 1, 0, 3 FROM json_each($2) WHERE true
    ON CONFLICT (kind, shard) DO UPDATE SET stamp = $3, version = version + 1;
    SELECT json_array(shard, version, events)
    FROM json_each($2) w CROSS JOIN umbel_shard WHERE kind = $1 AND shard = w.value";

/// Fails with the first shard that lacks its old stamp, and whether the commit is a repetition.
pub(super) const CHECK_SHARDS: &str = check!(
    "SELECT json_array(value->>'shard',
        EXISTS (SELECT 1 FROM umbel_shard WHERE kind = $1 AND shard >= value->>'shard' AND stamp = $2))
    FROM json_each($3)
    WHERE value->>'stamp' IS NOT (SELECT stamp FROM umbel_shard WHERE kind = $1 AND shard = value->>'shard')"
);

/// Fails with the shard of the first mail that is missing, or else deletes the mail.
pub(super) const TAKE: &str = concat!(
    check!(
        "SELECT json_array(w.value->>'shard', 0) FROM json_each($4) w
    WHERE (SELECT m.kind = $1 AND m.due = w.value->>'due' AND m.id = w.value->>'id'
        FROM umbel_mail m WHERE m.n = w.value->>'n') IS NOT 1"
    ),
    "DELETE FROM umbel_mail WHERE n IN (SELECT value->>'n' FROM json_each($4));"
);

pub(super) const STAMP: &str = "
    INSERT OR REPLACE INTO umbel_shard (kind, shard, stamp, version, events, layout)
    SELECT $1, value->>'shard', $2, value->>'version', value->>'events', 3 FROM json_each($3);";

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

pub(super) const WRITE_STATES: &str = concat!(
    "INSERT INTO umbel_state (kind, key, format, state)
    SELECT $1, value->>'key', value->>'format', ",
    value!("state"),
    " FROM json_each($7) WHERE true
    ON CONFLICT (kind, key) DO UPDATE SET format = excluded.format, state = excluded.state;"
);

pub(super) const POST: &str = concat!(
    "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, name, repeat, error, meta, layout, message)
    SELECT value->>'kind', value->>'shard', value->>'due', value->>'id', value->>'sent', value->>'attempts',
        value->>'key', value->>'name', value->>'repeat', value->>'error', value->>'meta', 3, ",
    value!("message"),
    " FROM json_each($8);"
);

pub(super) const WRITE_RECEIPTS: &str = concat!(
    "INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
    SELECT $1, value->>'key', value->>'id', value->>'digest', value->>'until', ",
    value!("answer"),
    " FROM json_each($9);"
);

pub(super) const WRITE_EVENTS: &str = concat!(
    "INSERT INTO umbel_event (kind, shard, number, at, key, event)
    SELECT $1, value->>'shard', value->>'number', value->>'at', value->>'key', ",
    value!("event"),
    " FROM json_each($10);"
);

pub(super) const READ_STATES: &str = "
    SELECT json_array(w.key, s.format), s.state
    FROM json_each($3) w CROSS JOIN umbel_state s INDEXED BY umbel_state_key
    WHERE s.kind = $1 AND s.key = w.value";

pub(super) const READ_RECEIPTS: &str = "
    SELECT json_array(w.key, r.digest), r.answer
    FROM json_each($4) w CROSS JOIN umbel_receipt r INDEXED BY umbel_receipt_id
    WHERE r.kind = $1 AND r.key = w.value->>0 AND r.id = w.value->>1";

pub(super) const READ_SHARDS: &str = "
    SELECT json_array(
        json((SELECT json_group_array((SELECT stamp FROM umbel_shard WHERE kind = $1 AND shard = w.value))
            FROM json_each($2) w)),
        json((SELECT json_group_array((SELECT due FROM umbel_mail INDEXED BY umbel_mail_due
                WHERE kind = $1 AND shard = w.value AND due > $7 AND due < 9223372036854775807
                ORDER BY due LIMIT 1))
            FROM json_each($5) w)))";

/// The same as [`READ_SHARDS`] for a read without mail.
pub(super) const READ_STAMPS: &str = "
    SELECT '[' || json_group_array((SELECT stamp FROM umbel_shard WHERE kind = $1 AND shard = w.value)) || ',[]]'
    FROM json_each($2) w";

/// SQLite has no `LATERAL`, so a subquery passes the places of each shard's rows as JSON.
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

pub(crate) const MAIL_OF: &str = concat!(
    "SELECT ",
    mail!(),
    " FROM json_each((SELECT json_group_array(n) FROM (
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_timed WHERE (kind, shard, key) = ($1, $2, $3)
            AND due > 0 AND due < 9223372036854775807 ORDER BY due, n LIMIT +$4)
        UNION ALL
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_plain WHERE (kind, shard, key) = ($1, $2, $3)
            AND due = 0 ORDER BY n LIMIT +$4)
        UNION ALL
        SELECT * FROM (SELECT n FROM umbel_mail INDEXED BY umbel_mail_timed WHERE (kind, shard, key) = ($1, $2, $3)
            AND likely(due > 0) AND due = 9223372036854775807 ORDER BY n LIMIT +$4)
    ))) found CROSS JOIN umbel_mail m WHERE m.n = found.value"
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

pub(crate) const RETRY: &str = concat!(
    shards!(),
    "UPDATE umbel_mail SET due = 0, attempts = 0, meta = nullif(json_remove(meta, '$.postponed', '$.crashes'), '{}')",
    dead!()
);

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

/// Returns the paused keys among the skipped ones `$5`, and the keys of the oldest `$6` rows of the shards `$4`.
///
/// Here and below, `$1` is the kind, `$2` the time, and `$3` is true if a retry holds its key.
pub(super) const OLDEST: &str = "
    SELECT json_array(
        json((SELECT json_group_array(w.value) FROM json_each(json_insert($5, '$[#]', '')) w
            CROSS JOIN umbel_pause p WHERE p.kind = $1 AND p.key = w.value)),
        json((SELECT json_group_array(json_array(w.value,
            json((SELECT json_group_array(key) FROM (SELECT key FROM umbel_mail INDEXED BY umbel_mail_due
                WHERE kind = $1 AND shard = w.value AND due BETWEEN 1 AND $2 ORDER BY due, n LIMIT +$6))),
            json((SELECT json_group_array(key) FROM (SELECT key FROM umbel_mail INDEXED BY umbel_mail_due
                WHERE kind = $1 AND shard = w.value AND due = 0 ORDER BY n LIMIT +$6)))
        )) FROM json_each($4) w)))";

/// Returns the keys of the newest `$6` rows of the shard `$4`. `$5` is true for timed mail.
pub(super) const NEWEST: &str = "
    SELECT json_group_array(key) FROM (SELECT key FROM umbel_mail INDEXED BY umbel_mail_due
        WHERE kind = $1 AND shard = $4 AND due BETWEEN $5 AND $5 * $2 ORDER BY due DESC, n DESC LIMIT +$6)";

/// Expands to the retries of the shard and key of `m`.
macro_rules! retries {
    () => {
        " FROM umbel_mail INDEXED BY umbel_mail_retry WHERE kind = $1 AND shard = m.shard AND key = m.key
            AND due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR meta->>'postponed' IS NOT NULL) "
    };
}

/// Expands to the result of `umbel_hold_2` for the shard and key of `m`, with 0 for NULL.
macro_rules! hold {
    () => {
        concat!(
            "coalesce((SELECT 9223372036854775807 FROM umbel_pause WHERE kind = $1 AND key = m.key),
                CASE WHEN $3 THEN (SELECT due",
            retries!(),
            "ORDER BY due LIMIT 1) END, 0)"
        )
    };
}

/// Expands to a search of the shard `$4` with the skipped keys `$5`. It goes from after the key `$6` to the key `$7`,
/// or to the end if that is empty. It stops after `$8` keys that may run, or after `$9` steps. The result has those
/// keys, the last key, and the number of steps. `$next` is the number of the row that follows the step `s`.
macro_rules! search {
    ($next:literal) => {
        concat!(
            "WITH RECURSIVE s (key, is_free, earlier, steps) AS (SELECT $6, 0, 0, 0 UNION ALL
            SELECT m.key, CASE WHEN m.key IN (SELECT value FROM json_each($5)) THEN 0 ELSE max(m.due, ",
            hold!(),
            ") <= $2 END, s.earlier + s.is_free, s.steps + (m.key NOT IN (SELECT value FROM json_each($5)))
            FROM s CROSS JOIN umbel_mail m NOT INDEXED
            WHERE s.earlier + s.is_free < $8 AND s.steps < $9 AND ($7 = '' OR m.key <= $7) AND m.n = ",
            $next,
            ") SELECT json_array(json(json_group_array(key) FILTER (WHERE is_free)), max(key), max(steps)) FROM s"
        )
    };
}

pub(super) const SEARCH_PLAIN: &str = search!(
    "(SELECT n FROM umbel_mail INDEXED BY umbel_mail_plain
        WHERE kind = $1 AND shard = $4 AND key > s.key AND due = 0 ORDER BY key LIMIT 1)"
);

/// A step passes many keys whose mail is not due, but never the whole backlog of one.
pub(super) const SEARCH_TIMED: &str = search!(
    "coalesce(
        (SELECT n FROM (SELECT n, due FROM umbel_mail INDEXED BY umbel_mail_timed
            WHERE kind = $1 AND shard = $4 AND key > s.key AND due > 0 ORDER BY key, due LIMIT 256)
            WHERE due <= $2 LIMIT 1),
        (SELECT n FROM umbel_mail INDEXED BY umbel_mail_timed
            WHERE kind = $1 AND shard = $4 AND key > s.key AND due > 0 ORDER BY key, due LIMIT 1 OFFSET 255))"
);

/// Returns up to `$5` entries of the plain mail and of the timed mail of each key in `$4` that may run.
pub(super) const STARTS: &str = concat!(
    "WITH chosen AS MATERIALIZED (SELECT m.*, ",
    hold!(),
    " AS until FROM (
        SELECT value->>0 AS shard, value->>1 AS key, value->>2 AS position, value->>3 AS wanted FROM json_each($4)) m)
    SELECT json_group_array(json_array(position, wanted,
        json(CASE WHEN until > 0 THEN '[]' ELSE (SELECT json_group_array(json_array(n, sent, bytes)) FROM (
            SELECT n, sent, octet_length(message) AS bytes FROM umbel_mail INDEXED BY umbel_mail_plain
            WHERE kind = $1 AND shard = m.shard AND key = m.key AND due = 0 ORDER BY n LIMIT +$5)) END),
        json(CASE WHEN until > 0 THEN (SELECT json_group_array(json_array(n, due, bytes)) FROM (
            SELECT n, due, octet_length(message) AS bytes",
    retries!(),
    "ORDER BY due, n LIMIT +$5) WHERE due <= $2)
        ELSE (SELECT json_group_array(json_array(n, due, bytes)) FROM (
            SELECT n, due, octet_length(message) AS bytes FROM umbel_mail INDEXED BY umbel_mail_timed
            WHERE kind = $1 AND shard = m.shard AND key = m.key AND due > 0 AND due <= $2
            ORDER BY due, n LIMIT +$5)) END)
    )) FROM chosen m WHERE until <= $2"
);

/// Returns the mail that has some numbers.
pub(super) const NUMBERED: &str = concat!(
    "SELECT ",
    mail!(),
    " FROM json_each($1) w CROSS JOIN umbel_mail m WHERE m.n = w.value"
);

pub(crate) const WAITING_BY_KEY: &str = "
    SELECT CAST(found.value AS TEXT) FROM json_each($2) w CROSS JOIN json_each((SELECT json_group_array(id) FROM (
        SELECT DISTINCT id FROM umbel_mail INDEXED BY umbel_mail_plain
        WHERE kind = $1 AND shard = w.value->>0 AND key = w.value->>1 AND due = 0
            AND id IN (SELECT value FROM json_each($3))
        ORDER BY n DESC LIMIT +$4
    ))) found";
