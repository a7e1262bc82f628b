-- Version 1 of the schema's additions. Databases have the checksum of this file, so it never changes.
-- The restore of an older dump removes its row from the history and its column, and leaves its other objects.

-- Commits wait behind a request for the lock of their table, so that request ends soon.
SET LOCAL lock_timeout = 200;

-- Gives each role the rights on a new table that it has on the mail.
CREATE OR REPLACE FUNCTION umbel_grant_1(new_table regclass) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    r record;
BEGIN
    FOR r IN SELECT a.* FROM pg_catalog.pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = 'umbel_mail'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', r.privilege_type, new_table,
            CASE WHEN r.grantee = 0 THEN 'PUBLIC' ELSE r.grantee::regrole::text END);
    END LOOP;
END $$;

CREATE OR REPLACE VIEW umbel_schema AS SELECT '0.1.1'::text AS oldest_release;
DO $$ BEGIN PERFORM umbel_grant_1('umbel_schema'); END $$;

-- Differs from `umbel_commit_2` in that mail has `meta`.
CREATE OR REPLACE FUNCTION umbel_commit_3(
    k text, fresh bigint, shards text, taken text, forgotten text, deleted text,
    states text, mail text, receipts text, new_events text, packed bytea, checks boolean
) RETURNS boolean LANGUAGE plpgsql
SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = 10000 AS $$
BEGIN
    IF umbel_commit_2(k, fresh, shards, taken, forgotten, deleted, states, '[]', receipts, new_events, packed, checks) THEN
        RETURN true;
    END IF;
    INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, name, repeat, error, meta, message)
        SELECT kind, shard, due, id, sent, attempts, key, name, repeat, error, meta,
            convert_from(substr(packed, start, bytes), 'UTF8')::json
        FROM json_to_recordset(mail::json) w(kind text, shard int, due bigint, id bigint, sent bigint,
            attempts bigint, key text, name text, repeat text, error text, meta json, start int, bytes int);
    RETURN false;
END $$;

-- Differs from `umbel_errors_1` in that it also sets `crashes` in `meta`.
CREATE OR REPLACE FUNCTION umbel_errors_2(k text, errors text) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = 10000 AS $$
DECLARE
    setting text := set_config('synchronous_commit', 'off', true);
    r record;
BEGIN
    FOR r IN SELECT (w->>0)::int AS shard, (w->>1)::bigint AS due, (w->>2)::bigint AS n, (w->>3)::bigint AS id,
            w->>4 AS error, jsonb_build_object('crashes', nullif((w->>5)::int, 0)) AS patch
        FROM json_array_elements(errors::json) w
    LOOP
        PERFORM FROM umbel_mail WHERE (kind, shard, due, n, id) = (k, r.shard, r.due, r.n, r.id) FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        UPDATE umbel_mail SET error = r.error, meta = nullif(jsonb_strip_nulls(coalesce(meta::jsonb, '{}') || r.patch), '{}')::json
            WHERE (kind, shard, due, n) = (k, r.shard, r.due, r.n);
    END LOOP;
END $$;

-- This rewrites no row. It comes last, so that the table is locked for the shortest time.
ALTER TABLE umbel_mail ADD COLUMN meta json;
