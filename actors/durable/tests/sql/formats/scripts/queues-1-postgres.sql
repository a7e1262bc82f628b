-- Format 1 of the queues of single keys. Databases have the checksum of this file, so it never changes.
-- It can run again, because the restore of an older dump removes its row from the history and leaves its objects.
--
-- The indexes are in `additions/indexes.rs`. As in `1.sql`, each statement leaves the planner one choice:
-- `shard + 0` with `key <> ''` selects `umbel_mail_plain` or `umbel_mail_timed`, and `shard * 1` selects `umbel_mail_retry`.

CREATE TABLE IF NOT EXISTS umbel_pause (kind text COLLATE "C", key text COLLATE "C", PRIMARY KEY (kind, key));

CREATE TABLE IF NOT EXISTS umbel_rate (name text COLLATE "C" PRIMARY KEY, until bigint NOT NULL) WITH (fillfactor = 20);

CREATE TABLE IF NOT EXISTS umbel_kind (kind text COLLATE "C" PRIMARY KEY, keep_answers bigint NOT NULL);

-- The numbers of purged events, which a reader has not missed.
CREATE TABLE IF NOT EXISTS umbel_gap (kind text COLLATE "C", shard int, number bigint, PRIMARY KEY (kind, shard, number));

-- Returns the greatest time for a paused key, the time of the first retry for a held key, and else NULL.
-- It has no settings, so that it becomes part of its caller's plan.
CREATE OR REPLACE FUNCTION umbel_hold_1(k text, s int, receiver text, in_order boolean)
RETURNS TABLE (until bigint) LANGUAGE sql STABLE AS $$
    SELECT coalesce(
        (SELECT 9223372036854775807 FROM umbel_pause WHERE (kind, key) = (k, receiver)),
        (SELECT due FROM umbel_mail WHERE in_order AND (kind, shard * 1, key) = (k, s, receiver)
            AND due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR error LIKE 'postponed for %')
            ORDER BY due LIMIT 1))
    OFFSET 0
$$;

-- Goes once through the keys of a shard's plain or timed mail, beginning after a key. `keys` has a key once for
-- each row that it may bring. `last` is the key at which the search has stopped, or NULL if it has seen all keys.
CREATE OR REPLACE FUNCTION umbel_search_1(
    k text, s int, is_timed boolean, after text, skip jsonb, now bigint, in_order boolean,
    mail_max bigint, steps_max bigint, OUT keys text[], OUT last text
) LANGUAGE plpgsql STABLE AS $$
DECLARE
    is_due boolean := true;
    has_wrapped boolean := false;
    steps bigint := 0;
BEGIN
    keys := '{}';
    last := after;
    WHILE cardinality(keys) * 2 < mail_max AND steps < steps_max LOOP
        IF is_timed THEN
            -- A step passes many keys whose mail is not due, but never the whole backlog of one.
            SELECT key, due <= now INTO last, is_due FROM (
                SELECT key, due, row_number() OVER (ORDER BY key, due ROWS UNBOUNDED PRECEDING) AS i FROM umbel_mail
                WHERE (kind, shard + 0) = (k, s) AND key > last AND due > 0 AND key <> ''
            ) m WHERE due <= now OR i = 256 LIMIT 1;
        ELSE
            SELECT key INTO last FROM umbel_mail
                WHERE (kind, shard + 0) = (k, s) AND key > last AND due = 0 AND key <> '' ORDER BY key LIMIT 1;
        END IF;
        IF last IS NULL AND after <> '' AND NOT has_wrapped THEN
            has_wrapped := true;
            last := '';
        ELSIF last IS NULL OR (has_wrapped AND last COLLATE "C" > after) THEN
            last := NULL;
            EXIT;
        ELSIF NOT skip ? last THEN
            steps := steps + 1;
            CONTINUE WHEN NOT is_due;
            PERFORM FROM umbel_hold_1(k, s, last, in_order) WHERE until > now;
            IF NOT FOUND THEN keys := keys || last; END IF;
        END IF;
    END LOOP;
    IF keys <> '{}' THEN
        keys := ARRAY(SELECT key FROM unnest(keys) key, generate_series(1, mail_max / cardinality(keys)));
    END IF;
    IF steps >= steps_max THEN
        keys := keys || ARRAY(SELECT key FROM umbel_mail WHERE (kind, shard) = (k, s)
            AND due BETWEEN is_timed::int AND is_timed::int * now ORDER BY due DESC, n DESC LIMIT mail_max);
    END IF;
END $$;

-- Returns the starts of queues. A last row has the paused keys, and the searches that have stopped early.
-- `starts` has two keys for each shard, after which its searches of plain and of timed mail begin.
CREATE OR REPLACE FUNCTION umbel_queues_1(
    k text, shards text, skipped text, now bigint, mail_max bigint, bytes_max bigint,
    rows_max bigint, share_bytes bigint, in_order boolean, starts jsonb, steps_max bigint
) RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    first_pause text := (SELECT key FROM umbel_pause WHERE kind = k ORDER BY key LIMIT 1);
    skip jsonb := '{}';
    paused text[] := '{}';
    stops json[] := '{}';
    keys text[] := '{}';
    key_shards int[] := '{}';
    r record;
    search record;
    receiver text := '';
    key_bytes bigint;
    bytes bigint := 0;
BEGIN
    IF first_pause = '' THEN
        RETURN QUERY SELECT '[[""], []]', '';
        RETURN;
    END IF;
    IF num_nulls(to_regclass('umbel_mail_plain'), to_regclass('umbel_mail_timed'), to_regclass('umbel_mail_retry')) > 0 THEN
        RAISE undefined_object USING MESSAGE = 'an index of umbel_mail is missing';
    END IF;
    IF skipped <> '[]' THEN
        SELECT jsonb_object_agg(w, true) INTO skip FROM json_array_elements_text(skipped::json) w;
        IF first_pause IS NOT NULL THEN
            paused := ARRAY(SELECT w FROM json_array_elements_text(skipped::json) w,
                LATERAL (SELECT FROM umbel_pause WHERE (kind, key) = (k, w) LIMIT 1) p);
        END IF;
    END IF;
    FOR r IN SELECT w::int AS shard, l.is_timed, l.oldest FROM json_array_elements_text(shards::json) w,
        LATERAL (
            SELECT true, ARRAY(SELECT key FROM umbel_mail
                WHERE (kind, shard) = (k, w::int) AND due BETWEEN 1 AND now ORDER BY due, n LIMIT mail_max)
            UNION ALL
            SELECT false, ARRAY(SELECT key FROM umbel_mail WHERE (kind, shard, due) = (k, w::int, 0) ORDER BY n LIMIT mail_max)
            OFFSET 0
        ) l(is_timed, oldest) WHERE cardinality(l.oldest) > 0
    LOOP
        keys := keys || r.oldest;
        IF cardinality(r.oldest) >= mail_max THEN
            search := umbel_search_1(k, r.shard, r.is_timed, coalesce(starts->>(r.shard * 2 + r.is_timed::int), ''),
                skip, now, in_order, mail_max, steps_max);
            keys := keys || search.keys;
            IF search.last IS NOT NULL THEN stops := stops || json_build_array(r.shard, r.is_timed, search.last); END IF;
        END IF;
        key_shards := key_shards || array_fill(r.shard, ARRAY[cardinality(keys) - cardinality(key_shards)]);
    END LOOP;
    IF keys <> '{}' THEN
        -- Sorting plain mail by the highest `sent` so far gives the order of a merge of the two lists.
        FOR r IN SELECT m.key, m.message,
                json_build_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error) AS head
            FROM (SELECT shard, key, least(count(*), rows_max) AS wanted
                FROM unnest(key_shards, keys) WITH ORDINALITY w(shard, key, i)
                WHERE NOT skip ? key GROUP BY shard, key ORDER BY min(i)) c,
            LATERAL umbel_hold_1(k, c.shard, c.key, in_order) h,
            LATERAL (
                (SELECT *, max(sent) OVER (ORDER BY n ROWS UNBOUNDED PRECEDING) AS since FROM umbel_mail
                    WHERE h.until IS NULL AND (kind, shard + 0, key) = (k, c.shard, c.key) AND due = 0 AND key <> ''
                    ORDER BY n LIMIT c.wanted)
                UNION ALL
                (SELECT *, due FROM umbel_mail
                    WHERE h.until IS NULL AND (kind, shard + 0, key) = (k, c.shard, c.key) AND due > 0 AND key <> ''
                    AND due <= now ORDER BY due, n LIMIT c.wanted)
                UNION ALL
                (SELECT *, due FROM umbel_mail
                    WHERE h.until <= now AND (kind, shard * 1, key) = (k, c.shard, c.key)
                    AND due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR error LIKE 'postponed for %')
                    AND due <= now ORDER BY due, n LIMIT c.wanted)
                ORDER BY since, due, n LIMIT c.wanted
            ) m
        LOOP
            IF r.key <> receiver THEN
                receiver := r.key;
                key_bytes := 0;
            ELSIF key_bytes >= share_bytes THEN
                CONTINUE;
            END IF;
            head := r.head;
            value := r.message;
            RETURN NEXT;
            key_bytes := key_bytes + octet_length(value);
            bytes := bytes + octet_length(value);
            EXIT WHEN bytes >= bytes_max;
        END LOOP;
    END IF;
    head := json_build_array(paused, stops);
    value := '';
    RETURN NEXT;
END $$;

-- Returns the ids that are in the plain mail of some keys. It begins with a key's newest mail.
CREATE OR REPLACE FUNCTION umbel_waiting_1(k text, keys text, ids text, each_max bigint)
RETURNS SETOF text LANGUAGE plpgsql STABLE AS $$
DECLARE
    wanted jsonb := (SELECT jsonb_object_agg(w, true) FROM json_array_elements_text(ids::json) w);
    r record;
    before bigint;
    hit text;
BEGIN
    FOR r IN SELECT (w->>0)::int AS shard, w->>1 AS key FROM json_array_elements(keys::json) w LOOP
        before := 9223372036854775807;
        FOR i IN 1..each_max LOOP
            SELECT n, id INTO before, hit FROM umbel_mail WHERE (kind, shard + 0, key) = (k, r.shard, r.key)
                AND due = 0 AND key <> '' AND n < before AND wanted ? id::text ORDER BY n DESC LIMIT 1;
            EXIT WHEN NOT FOUND;
            wanted := wanted - hit;
            RETURN NEXT hit;
        END LOOP;
    END LOOP;
END $$;

-- Locks the rows that a commit changes, without waiting. Returns the keys of those that another transaction has locked.
CREATE OR REPLACE FUNCTION umbel_lock_1(k text, taken text, forgotten text, deleted text, states text)
RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE
    r record;
BEGIN
    FOR r IN SELECT * FROM json_to_recordset(taken::json) w(shard int, due bigint, n bigint)
        UNION ALL
        SELECT m.* FROM json_array_elements(forgotten::json) w,
            LATERAL (SELECT shard, due, n FROM umbel_mail WHERE (key, name, kind || '') = (w->>0, w->>1, k) OFFSET 0) m
        UNION ALL
        SELECT m.* FROM json_array_elements_text(deleted::json) w,
            LATERAL (SELECT shard, due, n FROM umbel_mail WHERE (key, kind || '') = (w, k) AND name IS NOT NULL OFFSET 0) m
    LOOP
        PERFORM FROM umbel_mail WHERE (kind, shard, due, n) = (k, r.shard, r.due, r.n) FOR UPDATE SKIP LOCKED;
        CONTINUE WHEN FOUND;
        RETURN QUERY SELECT key FROM umbel_mail WHERE (kind, shard, due, n) = (k, r.shard, r.due, r.n);
    END LOOP;
    FOR r IN SELECT w AS key, true AS is_deleted FROM json_array_elements_text(deleted::json) w
        UNION ALL
        SELECT key, false FROM json_to_recordset(states::json) w(key text)
    LOOP
        IF r.is_deleted THEN
            PERFORM FROM umbel_state WHERE (kind, key) = (k, r.key) FOR UPDATE SKIP LOCKED;
        ELSE
            PERFORM FROM umbel_state WHERE (kind, key) = (k, r.key) FOR NO KEY UPDATE SKIP LOCKED;
        END IF;
        CONTINUE WHEN FOUND;
        RETURN QUERY SELECT key FROM umbel_state WHERE (kind, key) = (k, r.key);
    END LOOP;
END $$;

-- Does the part of `umbel_commit_1` that changes existing rows, and returns false. That function's wait is fixed.
-- This one waits 100 ms for a row. If it `checks`, it names the keys of locked rows at once.
CREATE OR REPLACE FUNCTION umbel_change_1(k text, taken text, forgotten text, deleted text, states text, checks boolean)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    r record;
    locked json;
    setting text;
BEGIN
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
            SELECT k, key, format, state::json FROM json_to_recordset(states::json) w(key text, format int, state text)
            ON CONFLICT (kind, key) DO UPDATE SET format = excluded.format, state = excluded.state;
    END IF;
    RETURN false;
END $$;

-- Returns the wait. A reservation that a crash loses does no harm, so this does not wait for the disk.
CREATE OR REPLACE FUNCTION umbel_reserve_1(k text, span bigint, wait_max bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    setting text := set_config('synchronous_commit', 'off', true);
    free bigint;
    now bigint;
BEGIN
    INSERT INTO umbel_rate (name, until) VALUES (k, 0) ON CONFLICT DO NOTHING;
    SELECT until INTO free FROM umbel_rate WHERE name = k FOR UPDATE;
    now := extract(epoch FROM clock_timestamp()) * 1000000;
    free := greatest(free, now);
    IF free - now <= wait_max THEN
        UPDATE umbel_rate SET until = free + least(span, 9223372036854775807 - free) WHERE name = k;
    END IF;
    RETURN free - now;
END $$;

CREATE OR REPLACE FUNCTION umbel_errors_1(k text, errors text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    setting text := set_config('synchronous_commit', 'off', true);
    r record;
BEGIN
    FOR r IN SELECT (w->>0)::int AS shard, (w->>1)::bigint AS due, (w->>2)::bigint AS n, (w->>3)::bigint AS id, w->>4 AS error
        FROM json_array_elements(errors::json) w
    LOOP
        PERFORM FROM umbel_mail WHERE (kind, shard, due, n, id) = (k, r.shard, r.due, r.n, r.id) FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        UPDATE umbel_mail SET error = r.error WHERE (kind, shard, due, n) = (k, r.shard, r.due, r.n);
    END LOOP;
END $$;

-- Differs from `umbel_retry_1` in that `sent` stays.
CREATE OR REPLACE FUNCTION umbel_retry_2(k text, first_id bigint, last_id bigint) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
BEGIN
    PERFORM umbel_flush_1();
    FOR s IN 0..63 LOOP
        RETURN QUERY WITH changed AS (UPDATE umbel_mail SET due = 0, attempts = 0
            WHERE (kind, shard, due) = (k, s, 9223372036854775807) AND id BETWEEN first_id AND last_id RETURNING 1)
            SELECT count(*) FROM changed;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION umbel_mail_of_1(k text, s int, receiver text, rows_max bigint, bytes_max bigint)
RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    FOR head, value IN SELECT json_build_array(shard, due, n, id, sent, attempts, key, name, repeat, error), message::text FROM (
        (SELECT * FROM umbel_mail WHERE (kind, shard + 0, key) = (k, s, receiver) AND key <> ''
            AND due > 0 AND due < 9223372036854775807 ORDER BY due, n LIMIT rows_max)
        UNION ALL
        (SELECT * FROM umbel_mail WHERE (kind, shard + 0, key) = (k, s, receiver) AND key <> ''
            AND due = 0 ORDER BY n LIMIT rows_max)
        UNION ALL
        (SELECT * FROM umbel_mail WHERE (kind, shard + 0, key) = (k, s, receiver) AND key <> ''
            AND due = 9223372036854775807 ORDER BY n LIMIT rows_max)) m
    LOOP
        RETURN NEXT;
        bytes := bytes + octet_length(value);
        EXIT WHEN bytes >= bytes_max;
    END LOOP;
END $$;

-- Returns the position of the next call and the number of deleted messages, or no row if the shard has another holder.
-- The parts are 1 for timed mail, 2 for plain mail, 3 for receipts, 4 for events, and 5 for the state and the pause.
CREATE OR REPLACE FUNCTION umbel_erase_1(
    k text, s int, receiver text, known bigint, fresh bigint, last_due bigint, last_n bigint,
    first_id bigint, last_id bigint, rows_max bigint, part bigint
) RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE
    setting text := umbel_flush_1();
    r record;
    visited bigint := 0;
    deleted bigint := 0;
BEGIN
    UPDATE umbel_shard SET stamp = fresh WHERE (kind, shard, stamp) = (k, s, known);
    IF NOT FOUND THEN
        UPDATE umbel_shard SET stamp = fresh WHERE (kind, shard, stamp) = (k, s, fresh);
        IF NOT FOUND THEN RETURN; END IF;
        part := 0;
    END IF;
    setting := set_config('lock_timeout', '250', true);
    IF part IN (1, 2) THEN
        FOR r IN (SELECT due, n, id FROM umbel_mail WHERE part = 1 AND (kind, shard + 0, key) = (k, s, receiver)
                AND due > 0 AND key <> '' AND (due, n) > (last_due, last_n) ORDER BY due, n LIMIT rows_max)
            UNION ALL
            (SELECT due, n, id FROM umbel_mail WHERE part = 2 AND (kind, shard + 0, key) = (k, s, receiver)
                AND due = 0 AND key <> '' AND n > last_n ORDER BY n LIMIT rows_max)
        LOOP
            visited := visited + 1; last_due := r.due; last_n := r.n;
            CONTINUE WHEN r.id NOT BETWEEN first_id AND last_id;
            DELETE FROM umbel_mail WHERE (kind, shard, due, n) = (k, s, r.due, r.n);
            deleted := deleted + FOUND::int;
        END LOOP;
    ELSIF part = 3 THEN
        FOR r IN SELECT id FROM umbel_receipt WHERE (key, kind || '') = (receiver, k) LIMIT rows_max LOOP
            visited := visited + 1;
            DELETE FROM umbel_receipt WHERE (key, id, kind || '') = (receiver, r.id, k);
        END LOOP;
    ELSIF part = 4 THEN
        FOR r IN SELECT number, key FROM umbel_event WHERE (kind, shard) = (k, s) AND number > last_n
            ORDER BY number LIMIT rows_max
        LOOP
            visited := visited + 1; last_n := r.number;
            CONTINUE WHEN r.key <> receiver;
            DELETE FROM umbel_event WHERE (kind, shard, number) = (k, s, r.number);
            INSERT INTO umbel_gap (kind, shard, number) VALUES (k, s, r.number) ON CONFLICT DO NOTHING;
        END LOOP;
    ELSIF part = 5 THEN
        DELETE FROM umbel_state WHERE (kind, key) = (k, receiver);
        DELETE FROM umbel_pause WHERE (kind, key) = (k, receiver);
    END IF;
    RETURN NEXT json_build_array(CASE WHEN visited = rows_max THEN ARRAY[last_due, last_n] END, deleted);
END $$;

CREATE OR REPLACE FUNCTION umbel_purged_1(k text, ranges text) RETURNS SETOF text LANGUAGE sql STABLE AS $$
    SELECT (SELECT count(*) FROM umbel_gap WHERE (kind, shard) = (k, (w->>0)::int)
        AND number > (w->>1)::bigint AND number <= (w->>2)::bigint)::text
    FROM json_array_elements(ranges::json) w
$$;

-- The functions get the settings of `1.sql`. Each role gets the rights on the new tables that it has on the mail.
DO $$
DECLARE
    f regproc;
    r record;
BEGIN
    FOREACH f IN ARRAY '{umbel_queues_1, umbel_waiting_1, umbel_change_1, umbel_reserve_1, umbel_errors_1,
        umbel_retry_2, umbel_mail_of_1, umbel_erase_1, umbel_purged_1}'::regproc[]
    LOOP
        EXECUTE format('ALTER FUNCTION %s SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
            SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = 10000', f);
    END LOOP;
    FOR r IN SELECT a.* FROM pg_catalog.pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = 'umbel_mail'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON umbel_pause, umbel_rate, umbel_kind, umbel_gap TO %s', r.privilege_type,
            CASE WHEN r.grantee = 0 THEN 'PUBLIC' ELSE r.grantee::regrole::text END);
    END LOOP;
END $$;
