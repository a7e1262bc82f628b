-- Migration 3 gives the tables of any release 0.1 the one schema of 0.2. `postgres/functions-3.sql` follows it.
-- Databases have the checksum of both files, so they never change.

SET LOCAL statement_timeout = 0;

-- The search for a running process of 0.1. Each holder of shards, shared log and projection uses `umbel_shard` at least
-- once a second, so it soon waits for this lock. It gets the table back at once, and loses nothing.
-- A single sign can come from a monitor or a dump, so only the second one refuses the migration.
DO $$
DECLARE
    commits numeric := (SELECT sum(version) FROM umbel_shard);
    earlier numeric;
    signs int := 0;
BEGIN
    IF commits IS NULL THEN RETURN; END IF;
    SET LOCAL lock_timeout = 250;
    WHILE signs < 2 LOOP
        BEGIN
            LOCK umbel_shard;
            FOR look IN 1..150 LOOP
                PERFORM pg_sleep(0.02);
                PERFORM FROM pg_catalog.pg_locks WHERE NOT granted AND relation = 'umbel_shard'::regclass
                    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database());
                IF FOUND THEN RAISE object_in_use; END IF;
            END LOOP;
            RETURN;
        EXCEPTION
            WHEN object_in_use THEN
                signs := signs + 1;
            -- A long transaction is in the way. Meanwhile, only commits show.
            WHEN lock_not_available THEN
                earlier := commits;
                commits := (SELECT sum(version) FROM umbel_shard);
                signs := signs + (commits IS DISTINCT FROM earlier)::int;
        END;
        PERFORM pg_sleep(1);
    END LOOP;
    RAISE 'a process of Umbel 0.1 uses the tables' USING ERRCODE = 'UM003';
END $$;

SET LOCAL lock_timeout = 0;

-- Commits lock the tables in this order.
LOCK umbel_shard, umbel_mail;

-- The additions of 0.1.1 and 0.1.2. A database can have any of them.

CREATE TABLE IF NOT EXISTS umbel_pause (kind text COLLATE "C", key text COLLATE "C", PRIMARY KEY (kind, key));

CREATE TABLE IF NOT EXISTS umbel_rate (name text COLLATE "C" PRIMARY KEY, until bigint NOT NULL) WITH (fillfactor = 20);

CREATE TABLE IF NOT EXISTS umbel_kind (kind text COLLATE "C" PRIMARY KEY, keep_answers bigint NOT NULL);

-- The numbers of purged events, which a reader has not missed.
CREATE TABLE IF NOT EXISTS umbel_gap (kind text COLLATE "C", shard int, number bigint, PRIMARY KEY (kind, shard, number));

CREATE TABLE IF NOT EXISTS umbel_identity (version int PRIMARY KEY, identity bigint NOT NULL);

CREATE OR REPLACE VIEW umbel_schema AS SELECT '0.2.0'::text AS oldest_release;

ALTER TABLE umbel_mail ADD COLUMN IF NOT EXISTS meta json;

DO $$
DECLARE
    -- A later schema of the search path may have another store, so nothing is dropped by its name alone.
    own oid := (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = 'umbel_mail'::regclass);
    statement text;
BEGIN
    FOR statement IN
        -- Each role gets the rights on the additions that it has on the mail.
        SELECT format('GRANT %s ON umbel_pause, umbel_rate, umbel_kind, umbel_gap, umbel_identity, umbel_schema TO %s',
            a.privilege_type, CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
        FROM pg_catalog.pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = 'umbel_mail'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
        UNION ALL
        -- This index has found postponed mail by its error. The store builds it anew.
        SELECT format('DROP INDEX IF EXISTS %s.umbel_mail_retry', own::regnamespace)
        UNION ALL
        SELECT format('DROP FUNCTION %s', oid::regprocedure) FROM pg_catalog.pg_proc
        WHERE pronamespace = own AND proname = ANY ('{umbel_claim_1, umbel_commit_1, umbel_commit_2, umbel_commit_3,
            umbel_change_1, umbel_read_1, umbel_queues_1, umbel_search_1, umbel_hold_1, umbel_mail_1, umbel_mail_of_1,
            umbel_errors_1, umbel_errors_2, umbel_retry_1, umbel_retry_2, umbel_grant_1}')
    LOOP
        EXECUTE statement;
    END LOOP;
END $$;

-- The marks of 0.1.1 and 0.1.2 move into `meta`. Those releases decide only by the marks, so their `meta` does not count.
--
-- * A message can end with a space, and then with a trace context between two line feeds. Each bit of that is a space
--   or a tab. Its bytes are the version 1, the trace id, the span id, the flags and the `tracestate`.
-- * An error can end with a line that has the number of crashes.
-- * The error of postponed mail names the delay. That text stays for people to read.
CREATE FUNCTION umbel_unmarked(INOUT message text, INOUT error text, due bigint, OUT meta jsonb) LANGUAGE plpgsql AS $$
DECLARE
    front text := rtrim(left(message, -1), E' \t');
    bits text;
    bytes text;
    crashed text[] := regexp_match(error, '^(.*)\nturns that have begun and not ended: ([0-9]{1,2})$');
BEGIN
    meta := '{}';
    IF right(message, 1) = E'\n' AND right(front, 1) = E'\n' THEN
        bits := translate(left(substr(message, length(front) + 1), -1), E' \t', '01');
        -- The binary form of a bit string begins with four bytes for its length.
        bytes := encode(substr(varbit_send(bits::varbit), 5), 'hex');
        message := left(front, -1);
        IF length(bits) % 8 = 0 AND length(bytes) >= 52 AND bytes LIKE '01%' AND substr(bytes, 53) ~ '^(?:09|[2-7].)*$' THEN
            meta := jsonb_strip_nulls(jsonb_build_object(
                'traceparent', concat_ws('-', '00', substr(bytes, 3, 32), substr(bytes, 35, 16), substr(bytes, 51, 2)),
                'tracestate', nullif(convert_from(decode(substr(bytes, 53), 'hex'), 'UTF8'), '')));
        END IF;
    END IF;
    IF right(message, 1) = ' ' THEN
        message := rtrim(message, ' ');
        meta := meta || '{"buffered": true}';
    END IF;
    IF crashed IS NOT NULL THEN
        error := nullif(crashed[1], '');
        meta := meta || jsonb_build_object('crashes', crashed[2]::int);
    END IF;
    IF due > 0 AND due < 9223372036854775807 AND error ~ '^postponed for [0-9][0-9.]*(m|µ|n)?s$' THEN
        meta := meta || '{"postponed": true}';
    END IF;
END $$;

UPDATE umbel_mail SET (message, error, meta) = (
    SELECT u.message::json, u.error, nullif(u.meta, '{}')::json FROM umbel_unmarked(message::text, error, due) u)
WHERE meta IS NOT NULL OR right(message::text, 1) IN (' ', E'\n')
    OR error LIKE 'postponed for %' OR error LIKE '%turns that have begun and not ended: %';

DROP FUNCTION umbel_unmarked;

-- The fence against processes of 0.1 that have the tables open. Each loses its shards and the shared log. It cannot claim
-- them again or insert mail, because its statements do not name `layout`.

-- The class of this state makes such a process report an outage, and no fault of a message.
CREATE OR REPLACE FUNCTION umbel_outdated_1() RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state
        USING MESSAGE = 'the tables of durable actors need Umbel 0.2 or later; stop this process, and upgrade its program';
END $$;

-- A default that is set afterwards leaves the existing rows alone.
ALTER TABLE umbel_shard ADD COLUMN IF NOT EXISTS layout int;
ALTER TABLE umbel_shard ALTER COLUMN layout SET DEFAULT umbel_outdated_1();
ALTER TABLE umbel_mail ADD COLUMN IF NOT EXISTS layout int;
ALTER TABLE umbel_mail ALTER COLUMN layout SET DEFAULT umbel_outdated_1();
UPDATE umbel_shard SET stamp = 0;

-- The usual calls of such a process get the same text, instead of that of a missing function.
DO $$
DECLARE
    signature text;
BEGIN
    FOREACH signature IN ARRAY ARRAY[
        'umbel_claim_1(text, text, bigint) RETURNS SETOF text',
        'umbel_commit_1(text, bigint, text, text, text, text, text, text, text, text) RETURNS boolean',
        'umbel_commit_2(text, bigint, text, text, text, text, text, text, text, text, bytea, boolean) RETURNS boolean',
        'umbel_commit_3(text, bigint, text, text, text, text, text, text, text, text, bytea, boolean) RETURNS boolean',
        'umbel_read_1(text, text, text, text, text, text, bigint, bigint, bigint) RETURNS TABLE (head text, value text)',
        'umbel_queues_1(text, text, text, bigint, bigint, bigint, bigint, bigint, boolean, jsonb, bigint)
            RETURNS TABLE (head text, value text)']
    LOOP
        EXECUTE format('CREATE FUNCTION %s LANGUAGE plpgsql AS %L', signature, 'BEGIN PERFORM umbel_outdated_1(); END');
    END LOOP;
END $$;

