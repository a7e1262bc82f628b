-- Format 1 of the commit of packed values. Databases have the checksum of this file, so it never changes.
-- It can run again, because the restore of an older dump removes its row from the history and leaves its function.

-- Does the work of `umbel_commit_1`, with the waits and the `checks` of `umbel_change_1`.
-- In place of a value, an entry of a list has the `start` and the number of its `bytes` in `packed`.
CREATE OR REPLACE FUNCTION umbel_commit_2(
    k text, fresh bigint, shards text, taken text, forgotten text, deleted text,
    states text, mail text, receipts text, new_events text, packed bytea, checks boolean
) RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = 10000 AS $$
DECLARE
    r record;
    locked json;
    setting text := umbel_flush_1();
BEGIN
    FOR r IN SELECT * FROM json_to_recordset(shards::json) w(shard int, stamp bigint, version bigint, events bigint) LOOP
        UPDATE umbel_shard SET stamp = fresh, version = r.version, events = r.events
            WHERE (kind, shard, stamp) = (k, r.shard, r.stamp);
        CONTINUE WHEN FOUND;
        UPDATE umbel_shard SET stamp = fresh WHERE (kind, stamp) = (k, fresh) AND shard >= r.shard;
        IF FOUND THEN RETURN true; END IF;
        RAISE 'the shard has another holder' USING ERRCODE = 'UM001', DETAIL = r.shard;
    END LOOP;
    IF checks THEN
        SELECT json_agg(DISTINCT w COLLATE "C") INTO locked FROM umbel_lock_1(k, taken, forgotten, deleted, states) w;
        IF locked IS NOT NULL THEN RAISE 'another transaction has locked rows' USING ERRCODE = 'UM002', DETAIL = locked; END IF;
    ELSE
        IF taken <> '[]' OR forgotten <> '[]' OR deleted <> '[]' THEN LOCK umbel_mail IN ROW EXCLUSIVE MODE; END IF;
        IF states <> '[]' OR deleted <> '[]' THEN LOCK umbel_state IN ROW EXCLUSIVE MODE; END IF;
        setting := set_config('lock_timeout', '100', true);
    END IF;
    IF taken <> '[]' THEN
        FOR r IN SELECT * FROM json_to_recordset(taken::json) w(shard int, due bigint, n bigint, id bigint) LOOP
            DELETE FROM umbel_mail WHERE (kind, shard, due, n, id) = (k, r.shard, r.due, r.n, r.id);
            IF NOT FOUND THEN RAISE 'the message is missing' USING ERRCODE = 'UM001', DETAIL = r.shard; END IF;
        END LOOP;
    END IF;
    IF forgotten <> '[]' THEN
        FOR r IN SELECT w->>0 AS key, w->>1 AS name FROM json_array_elements(forgotten::json) w LOOP
            DELETE FROM umbel_mail WHERE (key, name, kind || '') = (r.key, r.name, k);
        END LOOP;
    END IF;
    IF deleted <> '[]' THEN
        FOR r IN SELECT * FROM json_array_elements_text(deleted::json) w(key) LOOP
            DELETE FROM umbel_mail WHERE (key, kind || '') = (r.key, k) AND name IS NOT NULL;
            DELETE FROM umbel_state WHERE (kind, key) = (k, r.key);
        END LOOP;
    END IF;
    IF states <> '[]' THEN
        INSERT INTO umbel_state (kind, key, format, state)
            SELECT k, key, format, convert_from(substr(packed, start, bytes), 'UTF8')::json
            FROM json_to_recordset(states::json) w(key text, format int, start int, bytes int)
            ON CONFLICT (kind, key) DO UPDATE SET format = excluded.format, state = excluded.state;
    END IF;
    IF mail = '[]' AND receipts = '[]' AND new_events = '[]' THEN RETURN false; END IF;
    setting := set_config('lock_timeout', '10000', true);
    IF mail <> '[]' THEN
        INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, name, repeat, error, message)
            SELECT kind, shard, due, id, sent, attempts, key, name, repeat, error,
                convert_from(substr(packed, start, bytes), 'UTF8')::json
            FROM json_to_recordset(mail::json) w(kind text, shard int, due bigint, id bigint, sent bigint,
                attempts bigint, key text, name text, repeat text, error text, start int, bytes int);
    END IF;
    IF receipts <> '[]' THEN
        INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
            SELECT k, key, id, digest, until, convert_from(substr(packed, start, bytes), 'UTF8')::json
            FROM json_to_recordset(receipts::json) w(key text, id text, digest bigint, until bigint, start int, bytes int);
    END IF;
    IF new_events <> '[]' THEN
        INSERT INTO umbel_event (kind, shard, number, at, key, event)
            SELECT k, shard, number, at, key, convert_from(substr(packed, start, bytes), 'UTF8')::json
            FROM json_to_recordset(new_events::json) w(shard int, number bigint, at bigint, key text, start int, bytes int);
    END IF;
    RETURN false;
END $$;
