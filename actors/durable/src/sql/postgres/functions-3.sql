-- The functions of the store. This file ends migration 3, and databases have its checksum, so it never changes.
-- A later migration gives a changed function a new name, so that nodes of the previous release can go on.
--
-- A connection may plan a statement while a table is empty, and use that plan when it has millions of rows.
-- So each statement leaves the planner one choice. It is a loop, or a subquery that LIMIT keeps from
-- becoming a join. `kind || ''` excludes the indexes that begin with the kind. `shard + 0` with `key <> ''` selects
-- `umbel_mail_plain` or `umbel_mail_timed`, and `shard * 1` selects `umbel_mail_retry`. See also the end of this file.
--
-- A row of a result has a head, which is JSON, and a value. A STABLE function reads from one snapshot.

-- Makes the transaction wait for the disk. All levels but `off` do so, and are kept.
CREATE OR REPLACE FUNCTION umbel_flush_1() RETURNS text LANGUAGE sql AS $$
    SELECT CASE WHEN current_setting('synchronous_commit') = 'off'
        THEN set_config('synchronous_commit', 'on', true) END
$$;

CREATE OR REPLACE FUNCTION umbel_claim_2(k text, shards text, fresh bigint) RETURNS SETOF text LANGUAGE plpgsql AS $$
BEGIN
    PERFORM umbel_flush_1();
    RETURN QUERY INSERT INTO umbel_shard AS s (kind, shard, stamp, version, events, layout)
        SELECT k, w::int, fresh, 1, 0, 3 FROM json_array_elements_text(shards::json) w
        ON CONFLICT (kind, shard) DO UPDATE SET stamp = fresh, version = s.version + 1
        RETURNING json_build_array(s.shard, s.version, s.events)::text;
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

-- Returns true for a repetition. That writes too, so that it waits for the disk and for a synchronous standby.
-- It waits 100 ms for a row that it changes. If it `checks`, it names the keys of locked rows at once.
-- In place of a value, an entry of a list has the `start` and the number of its `bytes` in `packed`.
CREATE OR REPLACE FUNCTION umbel_commit_4(
    k text, fresh bigint, shards text, taken text, forgotten text, deleted text,
    states text, mail text, receipts text, new_events text, packed bytea, checks boolean
) RETURNS boolean LANGUAGE plpgsql AS $$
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
        INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, name, repeat, error, meta, layout, message)
            SELECT kind, shard, due, id, sent, attempts, key, name, repeat, error, meta, 3,
                convert_from(substr(packed, start, bytes), 'UTF8')::json
            FROM json_to_recordset(mail::json) w(kind text, shard int, due bigint, id bigint, sent bigint,
                attempts bigint, key text, name text, repeat text, error text, meta json, start int, bytes int);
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

-- Returns the states and the receipts, each followed by a row with an empty head, and the shards.
CREATE OR REPLACE FUNCTION umbel_read_2(
    k text, stamps text, states text, receipts text, shards text, now bigint, bytes_max bigint
) RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    IF states <> '[]' THEN
        FOR head, value IN SELECT json_build_array(w.i - 1, s.format), s.state::text
            FROM json_array_elements_text(states::json) WITH ORDINALITY w(key, i),
            LATERAL (SELECT format, state FROM umbel_state WHERE (kind, key) = (k, w.key) LIMIT 1) s
        LOOP
            RETURN NEXT;
            bytes := bytes + octet_length(value);
            EXIT WHEN bytes >= bytes_max;
        END LOOP;
    END IF;
    head := ''; value := ''; bytes := 0;
    RETURN NEXT;
    IF receipts <> '[]' THEN
        FOR head, value IN SELECT json_build_array(w.i - 1, r.digest), r.answer::text
            FROM json_array_elements(receipts::json) WITH ORDINALITY w(pair, i),
            LATERAL (SELECT digest, answer FROM umbel_receipt
                WHERE (key, id, kind || '') = (w.pair->>0, w.pair->>1, k) LIMIT 1) r
        LOOP
            RETURN NEXT;
            bytes := bytes + octet_length(value);
            EXIT WHEN bytes >= bytes_max;
        END LOOP;
    END IF;
    head := ''; value := '';
    RETURN NEXT;
    SELECT json_build_array(
        ARRAY(SELECT (SELECT stamp FROM umbel_shard WHERE (kind, shard) = (k, w::int))
            FROM json_array_elements_text(stamps::json) w),
        ARRAY(SELECT (SELECT due FROM umbel_mail WHERE (kind, shard) = (k, w::int)
                AND due > now AND due < 9223372036854775807 ORDER BY due LIMIT 1)
            FROM json_array_elements_text(shards::json) w)
    ) INTO head;
    RETURN NEXT;
END $$;

-- Returns the greatest time for a paused key, the time of the first retry for a held key, and else NULL.
-- It has no settings, so that it becomes part of its caller's plan.
CREATE OR REPLACE FUNCTION umbel_hold_2(k text, s int, receiver text, in_order boolean)
RETURNS TABLE (until bigint) LANGUAGE sql STABLE AS $$
    SELECT coalesce(
        (SELECT 9223372036854775807 FROM umbel_pause WHERE (kind, key) = (k, receiver)),
        (SELECT due FROM umbel_mail WHERE in_order AND (kind, shard * 1, key) = (k, s, receiver)
            AND due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR meta->>'postponed' IS NOT NULL)
            ORDER BY due LIMIT 1))
    OFFSET 0
$$;

-- Goes once through the keys of a shard's plain or timed mail, beginning after a key. `keys` has a key once for
-- each row that it may bring. `last` is the key at which the search has stopped, or NULL if it has seen all keys.
CREATE OR REPLACE FUNCTION umbel_search_2(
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
            PERFORM FROM umbel_hold_2(k, s, last, in_order) WHERE until > now;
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
CREATE OR REPLACE FUNCTION umbel_queues_2(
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
        RAISE undefined_object USING MESSAGE = 'an index of umbel_mail is missing; restart this process, which builds it';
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
            search := umbel_search_2(k, r.shard, r.is_timed, coalesce(starts->>(r.shard * 2 + r.is_timed::int), ''),
                skip, now, in_order, mail_max, steps_max);
            keys := keys || search.keys;
            IF search.last IS NOT NULL THEN stops := stops || json_build_array(r.shard, r.is_timed, search.last); END IF;
        END IF;
        key_shards := key_shards || array_fill(r.shard, ARRAY[cardinality(keys) - cardinality(key_shards)]);
    END LOOP;
    IF keys <> '{}' THEN
        -- Sorting plain mail by the highest `sent` so far gives the order of a merge of the two lists.
        FOR r IN SELECT m.key, m.message,
                json_build_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error,
                    m.meta::text) AS head
            FROM (SELECT shard, key, least(count(*), rows_max) AS wanted
                FROM unnest(key_shards, keys) WITH ORDINALITY w(shard, key, i)
                WHERE NOT skip ? key GROUP BY shard, key ORDER BY min(i)) c,
            LATERAL umbel_hold_2(k, c.shard, c.key, in_order) h,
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
                    AND due > 0 AND due < 9223372036854775807 AND (attempts > 0 OR meta->>'postponed' IS NOT NULL)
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

-- Returns the mail that follows each of some places in its shard.
CREATE OR REPLACE FUNCTION umbel_mail_2(k text, after text, rows_max bigint, bytes_max bigint)
RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    FOR head, value IN
        SELECT json_build_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error,
            m.meta::text), m.message::text
        FROM json_array_elements(after::json) w,
        LATERAL (SELECT * FROM umbel_mail WHERE (kind, shard) = (k, (w->>0)::int)
            AND (due, n) > ((w->>1)::bigint, (w->>2)::bigint) ORDER BY due, n LIMIT rows_max) m
        LIMIT rows_max
    LOOP
        RETURN NEXT;
        bytes := bytes + octet_length(value);
        EXIT WHEN bytes >= bytes_max;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION umbel_mail_of_2(k text, s int, receiver text, rows_max bigint, bytes_max bigint)
RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    FOR head, value IN SELECT json_build_array(shard, due, n, id, sent, attempts, key, name, repeat, error, meta::text),
        message::text FROM (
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

-- Returns the last number of each shard, and then the events.
CREATE OR REPLACE FUNCTION umbel_events_1(k text, after text, rows_max bigint, bytes_max bigint)
RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    RETURN QUERY SELECT coalesce(json_agg(json_build_array(shard, events)), '[]')::text, ''
        FROM umbel_shard WHERE kind = k;
    FOR head, value IN SELECT json_build_array(e.shard, e.number, e.at, e.key), e.event::text
        FROM json_array_elements_text(after::json) WITH ORDINALITY w(number, i),
        LATERAL (SELECT * FROM umbel_event WHERE (kind, shard) = (k, w.i::int - 1) AND number > w.number::bigint
            ORDER BY number LIMIT rows_max) e
    LOOP
        RETURN NEXT;
        bytes := bytes + octet_length(value);
        EXIT WHEN bytes >= bytes_max;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION umbel_states_1(k text, after text, rows_max bigint, bytes_max bigint)
RETURNS TABLE (head text, value text) LANGUAGE plpgsql STABLE AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    FOR head, value IN SELECT json_build_array(key, format), state::text
        FROM umbel_state WHERE kind = k AND key > after ORDER BY key LIMIT rows_max
    LOOP
        RETURN NEXT;
        bytes := bytes + octet_length(value);
        EXIT WHEN bytes >= bytes_max;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION umbel_survey_1(now bigint, dead_max bigint) RETURNS SETOF text LANGUAGE plpgsql STABLE AS $$
DECLARE
    k text := '';
BEGIN
    LOOP
        SELECT kind INTO k FROM umbel_mail WHERE kind > k ORDER BY kind LIMIT 1;
        EXIT WHEN NOT FOUND;
        RETURN NEXT json_build_array(k,
            (SELECT count(*) FROM (SELECT FROM generate_series(0, 63) w,
                LATERAL (SELECT FROM umbel_mail WHERE (kind, shard, due) = (k, w, 9223372036854775807) LIMIT dead_max) m
                LIMIT dead_max) d),
            (SELECT min(least(
                (SELECT sent FROM umbel_mail WHERE (kind, shard, due) = (k, w, 0) ORDER BY n LIMIT 1),
                (SELECT due FROM umbel_mail WHERE (kind, shard) = (k, w) AND due BETWEEN 1 AND now ORDER BY due LIMIT 1)
            )) FROM generate_series(0, 63) w));
    END LOOP;
END $$;

-- Returns the number of deleted rows.
CREATE OR REPLACE FUNCTION umbel_sweep_1(k text, now bigint, before bigint, receipts_max bigint, events_max bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    r record;
    total bigint;
    deleted bigint;
BEGIN
    DELETE FROM umbel_receipt WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM umbel_receipt WHERE kind = k AND until < now ORDER BY until LIMIT receipts_max));
    GET DIAGNOSTICS total = ROW_COUNT;
    IF before <= 0 THEN RETURN total; END IF;
    FOR r IN SELECT w AS shard, e.kept FROM generate_series(0, 63) w,
        LATERAL (SELECT coalesce(min(number) FILTER (WHERE at >= before), max(number) + 1) AS kept
            FROM (SELECT number, at FROM umbel_event WHERE (kind, shard) = (k, w) ORDER BY number LIMIT events_max) f) e
        WHERE e.kept IS NOT NULL
    LOOP
        DELETE FROM umbel_event WHERE (kind, shard) = (k, r.shard) AND number < r.kept;
        GET DIAGNOSTICS deleted = ROW_COUNT;
        total := total + deleted;
    END LOOP;
    RETURN total;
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

CREATE OR REPLACE FUNCTION umbel_crashes_1(k text, counts text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    setting text := set_config('synchronous_commit', 'off', true);
    r record;
BEGIN
    FOR r IN SELECT (w->>0)::int AS shard, (w->>1)::bigint AS due, (w->>2)::bigint AS n, (w->>3)::bigint AS id,
            jsonb_build_object('crashes', nullif((w->>4)::int, 0)) AS patch
        FROM json_array_elements(counts::json) w
    LOOP
        PERFORM FROM umbel_mail WHERE (kind, shard, due, n, id) = (k, r.shard, r.due, r.n, r.id) FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        UPDATE umbel_mail SET meta = nullif(jsonb_strip_nulls(coalesce(meta::jsonb, '{}') || r.patch), '{}')::json
            WHERE (kind, shard, due, n) = (k, r.shard, r.due, r.n);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION umbel_retry_3(k text, first_id bigint, last_id bigint) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
BEGIN
    PERFORM umbel_flush_1();
    FOR s IN 0..63 LOOP
        RETURN QUERY WITH changed AS (UPDATE umbel_mail
            SET due = 0, attempts = 0, meta = nullif(meta::jsonb - 'postponed' - 'crashes', '{}')::json
            WHERE (kind, shard, due) = (k, s, 9223372036854775807) AND id BETWEEN first_id AND last_id RETURNING 1)
            SELECT count(*) FROM changed;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION umbel_discard_1(k text, first_id bigint, last_id bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    total bigint := 0;
    deleted bigint;
BEGIN
    PERFORM umbel_flush_1();
    FOR s IN 0..63 LOOP
        DELETE FROM umbel_mail
            WHERE (kind, shard, due) = (k, s, 9223372036854775807) AND id BETWEEN first_id AND last_id;
        GET DIAGNOSTICS deleted = ROW_COUNT;
        total := total + deleted;
    END LOOP;
    RETURN total;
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

-- These settings last for a call of a function. The wait for a lock ends before the client's default deadline.
-- Each role that can read the mail may call the functions.
DO $$
DECLARE
    called regproc[] := '{umbel_claim_2, umbel_commit_4, umbel_read_2, umbel_queues_2, umbel_waiting_1, umbel_mail_2,
        umbel_mail_of_2, umbel_events_1, umbel_states_1, umbel_survey_1, umbel_sweep_1, umbel_reserve_1,
        umbel_crashes_1, umbel_retry_3, umbel_discard_1, umbel_erase_1, umbel_purged_1}';
    nested regproc[] := '{umbel_flush_1, umbel_lock_1, umbel_hold_2, umbel_search_2}';
    f regproc;
    reader text;
BEGIN
    FOREACH f IN ARRAY called LOOP
        EXECUTE format('ALTER FUNCTION %s SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
            SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = 10000', f);
    END LOOP;
    FOR reader IN SELECT CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_catalog.pg_class c, aclexplode(c.relacl) a WHERE c.oid = 'umbel_mail'::regclass AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', array_to_string(called || nested, ', '), reader);
    END LOOP;
END $$;
