//! The deletion of a key's rows on SQLite. It has the parameters and the result of `umbel_erase_1`.

use crate::store::Part;

/// Expands to a script whose changes see the visited rows as `v`. That is empty unless the shard has the old stamp.
macro_rules! script {
    ($visited:literal $(, $change:literal)*) => {
        concat!(
            script!(with $visited),
            "SELECT json_array(
                json((SELECT json_array(due, n) FROM v ORDER BY due, n LIMIT 1 OFFSET $10 - 1)),
                (SELECT count(*) FROM v WHERE id BETWEEN $8 AND $9))
            FROM umbel_shard WHERE kind = $1 AND shard = $2 AND stamp IN ($4, $5);",
            $(script!(with $visited), $change, ";",)*
            "UPDATE umbel_shard SET stamp = $5 WHERE kind = $1 AND shard = $2 AND stamp = $4"
        )
    };
    (with $visited:literal) => {
        concat!(
            "WITH v (due, n, id) AS MATERIALIZED (",
            $visited,
            " LIMIT (SELECT count(*) * $10 FROM umbel_shard WHERE kind = $1 AND shard = $2 AND stamp = $4)) "
        )
    };
}

pub(crate) fn script(part: Part) -> &'static str {
    match part {
        Part::Nothing => script!("SELECT 0, 0, NULL WHERE false"),
        // A comparison of `(due, n)` would seek by `due` alone. Without `likely`, SQLite seeks by `due > 0`.
        Part::Timed => script!(
            "SELECT due, n, id FROM umbel_mail INDEXED BY umbel_mail_timed
                WHERE kind = $1 AND shard = $2 AND key = $3 AND due = $6 AND likely(due > 0) AND n > $7
            UNION ALL
            SELECT due, n, id FROM umbel_mail INDEXED BY umbel_mail_timed
                WHERE kind = $1 AND shard = $2 AND key = $3 AND due > $6 AND due > 0
            ORDER BY due, n",
            "DELETE FROM umbel_mail WHERE n IN (SELECT n FROM v WHERE id BETWEEN $8 AND $9)"
        ),
        Part::Plain => script!(
            "SELECT due, n, id FROM umbel_mail INDEXED BY umbel_mail_plain
                WHERE kind = $1 AND shard = $2 AND key = $3 AND due = 0 AND n > $7 ORDER BY n",
            "DELETE FROM umbel_mail WHERE n IN (SELECT n FROM v WHERE id BETWEEN $8 AND $9)"
        ),
        // The receipts of publications, whose ids begin with `$13`, are handed over to the kind `$12`.
        Part::Receipts => script!(
            "SELECT 0, rowid, NULL FROM umbel_receipt INDEXED BY umbel_receipt_id WHERE kind = $1 AND key = $3",
            "INSERT OR IGNORE INTO umbel_receipt (kind, key, id, digest, until, answer)
                SELECT $12, r.id, r.id, digest, 0, answer FROM v CROSS JOIN umbel_receipt r
                WHERE r.rowid = v.n AND instr(r.id, $13) = 1",
            "DELETE FROM umbel_receipt WHERE rowid IN (SELECT n FROM v)"
        ),
        Part::Events => script!(
            "SELECT 0, number, NULL FROM umbel_event INDEXED BY umbel_event_number
                WHERE kind = $1 AND shard = $2 AND number > $7 ORDER BY number",
            "INSERT OR IGNORE INTO umbel_gap (kind, shard, number)
                SELECT kind, shard, number FROM v CROSS JOIN umbel_event INDEXED BY umbel_event_number
                WHERE kind = $1 AND shard = $2 AND number = v.n AND key = $3",
            "DELETE FROM umbel_event WHERE rowid IN (
                SELECT e.rowid FROM v CROSS JOIN umbel_event e INDEXED BY umbel_event_number
                WHERE kind = $1 AND shard = $2 AND number = v.n AND key = $3)"
        ),
        Part::State => script!(
            "SELECT 0, 0, NULL",
            "DELETE FROM umbel_state WHERE kind = $1 AND key = $3 AND EXISTS (SELECT 1 FROM v)",
            "DELETE FROM umbel_pause WHERE kind = $1 AND key = $3 AND EXISTS (SELECT 1 FROM v)"
        ),
    }
}
