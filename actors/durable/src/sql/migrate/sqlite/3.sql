-- Migration 3 gives the tables of any release 0.1 the one schema of 0.2. The script for PostgreSQL explains its steps.
-- Databases have the checksum of this file, so it never changes.

-- The additions of 0.1.1 and 0.1.2. `migrate.rs` has added the column `meta`, because SQLite has no `IF NOT EXISTS` for it.

CREATE TABLE IF NOT EXISTS umbel_pause (kind TEXT, key TEXT, PRIMARY KEY (kind, key)) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS umbel_rate (name TEXT PRIMARY KEY, until INTEGER NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS umbel_kind (kind TEXT PRIMARY KEY, keep_answers INTEGER NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS umbel_gap (
    kind TEXT, shard INTEGER, number INTEGER, PRIMARY KEY (kind, shard, number)
) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS umbel_identity (version INTEGER PRIMARY KEY, identity INTEGER NOT NULL) STRICT;

DROP VIEW IF EXISTS umbel_schema;
CREATE VIEW umbel_schema AS SELECT '0.2.0' AS oldest_release;

DROP INDEX IF EXISTS umbel_mail_retry;

-- The marks move into `meta`. Each statement takes one sort, from the end of its text.

UPDATE umbel_mail SET meta = NULL WHERE meta IS NOT NULL;

-- A digit in hexadecimal is the position of its four bits in a list.
UPDATE umbel_mail SET (message, meta) = (
    WITH RECURSIVE
    front (text) AS MATERIALIZED (SELECT rtrim(substr(message, 1, length(message) - 1), char(32, 9))),
    digits (bits, hex) AS (
        SELECT replace(replace(rtrim(substr(message, length(text) + 1), char(10)), ' ', '0'), char(9), '1'), '' FROM front
        UNION ALL
        SELECT substr(bits, 5), hex || printf('%x',
            instr('0000 0001 0010 0011 0100 0101 0110 0111 1000 1001 1010 1011 1100 1101 1110 1111', substr(bits, 1, 4)) / 5)
        FROM digits WHERE length(bits) >= 4),
    context (hex) AS (SELECT hex FROM digits WHERE bits = '' AND length(hex) % 2 = 0 AND length(hex) >= 52 AND hex LIKE '01%'),
    letters (hex, rest, state) AS (
        SELECT hex, substr(hex, 53), '' FROM context
        UNION ALL
        SELECT hex, substr(rest, 3), state || (('"\u00' || substr(rest, 1, 2) || '"') ->> '$')
        FROM letters WHERE rest GLOB '[2-7]*' OR rest GLOB '09*')
    SELECT substr(text, 1, length(text) - 1), (
        SELECT json_patch('{}', json_object(
            'traceparent', printf('00-%s-%s-%s', substr(hex, 3, 32), substr(hex, 35, 16), substr(hex, 51, 2)),
            'tracestate', nullif(state, '')))
        FROM letters WHERE rest = '')
    FROM front)
WHERE substr(message, -1) = char(10)
    AND substr(rtrim(substr(message, 1, length(message) - 1), char(32, 9)), -1) = char(10);

UPDATE umbel_mail SET message = rtrim(message, ' '), meta = json_patch(coalesce(meta, '{}'), '{"buffered":true}')
WHERE substr(message, -1) = ' ';

-- The line has 38 characters before its number, with its line feed.
UPDATE umbel_mail SET
    error = nullif(substr(error, 1, length(rtrim(error, '0123456789')) - 38), ''),
    meta = json_set(coalesce(meta, '{}'), '$.crashes', CAST(substr(error, length(rtrim(error, '0123456789')) + 1) AS INTEGER))
WHERE length(error) - length(rtrim(error, '0123456789')) IN (1, 2)
    AND substr(rtrim(error, '0123456789'), -38) = char(10) || 'turns that have begun and not ended: ';

UPDATE umbel_mail SET meta = json_patch(coalesce(meta, '{}'), '{"postponed":true}')
WHERE due > 0 AND due < 9223372036854775807 AND error GLOB 'postponed for [0-9]*'
    AND ltrim(substr(error, 15), '0123456789.') IN ('s', 'ms', 'µs', 'ns');

-- The fence against processes of 0.1 that have the file open.

ALTER TABLE umbel_shard ADD COLUMN layout INTEGER;
ALTER TABLE umbel_mail ADD COLUMN layout INTEGER;
UPDATE umbel_shard SET stamp = 0;

CREATE TRIGGER umbel_shard_layout BEFORE INSERT ON umbel_shard WHEN NEW.layout IS NULL BEGIN
    SELECT RAISE(ABORT, 'the tables of durable actors need Umbel 0.2 or later; stop this process, and upgrade its program');
END;

CREATE TRIGGER umbel_mail_layout BEFORE INSERT ON umbel_mail WHEN NEW.layout IS NULL BEGIN
    SELECT RAISE(ABORT, 'the tables of durable actors need Umbel 0.2 or later; stop this process, and upgrade its program');
END;
