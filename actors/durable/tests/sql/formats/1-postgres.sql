-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)
SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE FUNCTION public.umbel_claim_1(k text, shards text, fresh bigint) RETURNS SETOF text
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
BEGIN
    PERFORM umbel_flush_1();
    RETURN QUERY INSERT INTO umbel_shard AS s (kind, shard, stamp, version, events)
        SELECT k, w::int, fresh, 1, 0 FROM json_array_elements_text(shards::json) w
        ON CONFLICT (kind, shard) DO UPDATE SET stamp = fresh, version = s.version + 1
        RETURNING json_build_array(s.shard, s.version, s.events)::text;
END $$;
CREATE FUNCTION public.umbel_commit_1(k text, fresh bigint, shards text, taken text, forgotten text, deleted text, states text, mail text, receipts text, new_events text) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
DECLARE
    r record;
    flush text := umbel_flush_1();
BEGIN
    FOR r IN SELECT * FROM json_to_recordset(shards::json) w(shard int, stamp bigint, version bigint, events bigint) LOOP
        UPDATE umbel_shard SET stamp = fresh, version = r.version, events = r.events
            WHERE (kind, shard, stamp) = (k, r.shard, r.stamp);
        CONTINUE WHEN FOUND;
        UPDATE umbel_shard SET stamp = fresh WHERE (kind, stamp) = (k, fresh) AND shard >= r.shard;
        IF FOUND THEN RETURN true; END IF;
        RAISE 'the shard has another holder' USING ERRCODE = 'UM001', DETAIL = r.shard;
    END LOOP;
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
    IF mail <> '[]' THEN
        INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, name, repeat, error)
            SELECT kind, shard, due, id, sent, attempts, key, message::json, name, repeat, error
            FROM json_to_recordset(mail::json) w(kind text, shard int, due bigint, id bigint, sent bigint,
                attempts bigint, key text, message text, name text, repeat text, error text);
    END IF;
    IF receipts <> '[]' THEN
        INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
            SELECT k, key, id, digest, until, answer::json
            FROM json_to_recordset(receipts::json) w(key text, id text, digest bigint, until bigint, answer text);
    END IF;
    IF new_events <> '[]' THEN
        INSERT INTO umbel_event (kind, shard, number, at, key, event)
            SELECT k, shard, number, at, key, event::json
            FROM json_to_recordset(new_events::json) w(shard int, number bigint, at bigint, key text, event text);
    END IF;
    RETURN false;
END $$;
CREATE FUNCTION public.umbel_discard_1(k text, first_id bigint, last_id bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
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
CREATE FUNCTION public.umbel_events_1(k text, after text, rows_max bigint, bytes_max bigint) RETURNS TABLE(head text, value text)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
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
CREATE FUNCTION public.umbel_flush_1() RETURNS text
    LANGUAGE sql
    AS $$
    SELECT CASE WHEN current_setting('synchronous_commit') = 'off'
        THEN set_config('synchronous_commit', 'on', true) END
$$;
CREATE FUNCTION public.umbel_mail_1(k text, after text, rows_max bigint, bytes_max bigint) RETURNS TABLE(head text, value text)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
DECLARE
    bytes bigint := 0;
BEGIN
    FOR head, value IN
        SELECT json_build_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error),
            m.message::text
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
CREATE FUNCTION public.umbel_read_1(k text, stamps text, states text, receipts text, shards text, skipped text, now bigint, mail_max bigint, bytes_max bigint) RETURNS TABLE(head text, value text)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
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
    head := ''; value := ''; bytes := 0;
    RETURN NEXT;
    IF shards <> '[]' THEN
        FOR head, value IN
            SELECT json_build_array(m.shard, m.due, m.n, m.id, m.sent, m.attempts, m.key, m.name, m.repeat, m.error),
                m.message::text
            FROM json_array_elements_text(shards::json) w(shard),
            LATERAL (
                (SELECT * FROM umbel_mail WHERE (kind, shard) = (k, w.shard::int) AND due BETWEEN 1 AND now
                    AND key NOT IN (SELECT json_array_elements_text(skipped::json)) ORDER BY due, n LIMIT mail_max)
                UNION ALL
                (SELECT * FROM umbel_mail WHERE (kind, shard, due) = (k, w.shard::int, 0)
                    AND key NOT IN (SELECT json_array_elements_text(skipped::json)) ORDER BY n LIMIT mail_max)
            ) m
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
CREATE FUNCTION public.umbel_retry_1(k text, first_id bigint, last_id bigint, now bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
DECLARE
    total bigint := 0;
    changed bigint;
BEGIN
    PERFORM umbel_flush_1();
    FOR s IN 0..63 LOOP
        UPDATE umbel_mail SET due = 0, attempts = 0, sent = now
            WHERE (kind, shard, due) = (k, s, 9223372036854775807) AND id BETWEEN first_id AND last_id;
        GET DIAGNOSTICS changed = ROW_COUNT;
        total := total + changed;
    END LOOP;
    RETURN total;
END $$;
CREATE FUNCTION public.umbel_states_1(k text, after text, rows_max bigint, bytes_max bigint) RETURNS TABLE(head text, value text)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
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
CREATE FUNCTION public.umbel_survey_1(now bigint, dead_max bigint) RETURNS SETOF text
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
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
CREATE FUNCTION public.umbel_sweep_1(k text, now bigint, before bigint, receipts_max bigint, events_max bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '10000'
    AS $$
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
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.umbel_cursor (
    kind text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    cursor text NOT NULL,
    missed bigint NOT NULL
);
CREATE TABLE public.umbel_event (
    kind text NOT NULL COLLATE pg_catalog."C",
    shard integer NOT NULL,
    number bigint NOT NULL,
    at bigint NOT NULL,
    key text NOT NULL COLLATE pg_catalog."C",
    event json NOT NULL
);
CREATE TABLE public.umbel_mail (
    kind text NOT NULL COLLATE pg_catalog."C",
    shard integer NOT NULL,
    due bigint NOT NULL,
    n bigint NOT NULL,
    id bigint NOT NULL,
    sent bigint NOT NULL,
    attempts bigint NOT NULL,
    key text NOT NULL COLLATE pg_catalog."C",
    message json NOT NULL,
    name text COLLATE pg_catalog."C",
    repeat text,
    error text
);
ALTER TABLE public.umbel_mail ALTER COLUMN n ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.umbel_mail_n_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.umbel_migrations (
    module text NOT NULL,
    version bigint NOT NULL,
    name text NOT NULL,
    checksum text NOT NULL,
    ran_at text DEFAULT (CURRENT_TIMESTAMP)::text NOT NULL
);
CREATE TABLE public.umbel_receipt (
    kind text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    digest bigint NOT NULL,
    until bigint NOT NULL,
    answer json NOT NULL
);
CREATE TABLE public.umbel_shard (
    kind text NOT NULL COLLATE pg_catalog."C",
    shard integer NOT NULL,
    stamp bigint NOT NULL,
    version bigint NOT NULL,
    events bigint NOT NULL
)
WITH (fillfactor='20');
CREATE TABLE public.umbel_state (
    kind text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    format integer NOT NULL,
    state json NOT NULL
)
WITH (fillfactor='70');
COPY public.umbel_cursor (kind, name, cursor, missed) FROM stdin;
Account	report	[1,[0,0,0,0,0,0,0,0,1,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]]	0
\.
COPY public.umbel_event (kind, shard, number, at, key, event) FROM stdin;
Account	8	1	1798332507038	ada	50
Account	8	2	1798332507067	ada	20
\.
COPY public.umbel_mail (kind, shard, due, n, id, sent, attempts, key, message, name, repeat, error) FROM stdin;
Account	60	1829868507071	1	-2308886946336274544	1798332507070	0	eve	{"deposit":{"cents":100}}	interest	every 31536000000	\N
Account	60	1835391600000	2	3533929339759140119	1798332507070	0	eve	{"deposit":{"cents":1000}}	gift	cron Europe/Berlin 0 0 29 2 *	\N
Account	61	9223372036854775807	4	-5419520837310430701	1798332507080	1	bob	{"transfer":{"to":"ada","cents":5}}	\N	\N	too little is left
Account	61	0	5	-6485150941555813484	1798332507115	0	bob	{"deposit":{"cents":8}}	\N	\N	\N
\.
COPY public.umbel_migrations (module, version, name, checksum, ran_at) FROM stdin;
umbel-durable	1	durable actors	e8e5e05ee379b89a90d32bbd698926d09540894bf4387202cd5c06606506b7f4	2026-12-27 00:48:26.88286+00
\.
COPY public.umbel_receipt (kind, key, id, digest, until, answer) FROM stdin;
Account	ada	first	-5636473627871701298	4951932507038	{"Ok":50}
\.
COPY public.umbel_shard (kind, shard, stamp, version, events) FROM stdin;
Account	0	-5581571090415616302	1	0
Account	1	-5581571090415616302	1	0
Account	2	-5581571090415616302	1	0
Account	3	-5581571090415616302	1	0
Account	4	-5581571090415616302	1	0
Account	5	-5581571090415616302	1	0
Account	6	-5581571090415616302	1	0
Account	7	-5581571090415616302	1	0
Account	9	-5581571090415616302	1	0
Account	10	-5581571090415616302	1	0
Account	11	-5581571090415616302	1	0
Account	12	-5581571090415616302	1	0
Account	13	-5581571090415616302	1	0
Account	14	-5581571090415616302	1	0
Account	15	-5581571090415616302	1	0
Account	16	-5581571090415616302	1	0
Account	17	-5581571090415616302	1	0
Account	18	-5581571090415616302	1	0
Account	19	-5581571090415616302	1	0
Account	20	-5581571090415616302	1	0
Account	21	-5581571090415616302	1	0
Account	22	-5581571090415616302	1	0
Account	8	-7241020709556737702	3	2
Account	23	-5581571090415616302	1	0
Account	24	-5581571090415616302	1	0
Account	25	-5581571090415616302	1	0
Account	26	-5581571090415616302	1	0
Account	27	-5581571090415616302	1	0
Account	28	-5581571090415616302	1	0
Account	29	-5581571090415616302	1	0
Account	30	-5581571090415616302	1	0
Account	31	-5581571090415616302	1	0
Account	32	-5581571090415616302	1	0
Account	33	-5581571090415616302	1	0
Account	34	-5581571090415616302	1	0
Account	35	-5581571090415616302	1	0
Account	36	-5581571090415616302	1	0
Account	37	-5581571090415616302	1	0
Account	38	-5581571090415616302	1	0
Account	39	-5581571090415616302	1	0
Account	40	-5581571090415616302	1	0
Account	41	-5581571090415616302	1	0
Account	42	-5581571090415616302	1	0
Account	43	-5581571090415616302	1	0
Account	44	-5581571090415616302	1	0
Account	45	-5581571090415616302	1	0
Account	46	-5581571090415616302	1	0
Account	47	-5581571090415616302	1	0
Account	48	-5581571090415616302	1	0
Account	49	-5581571090415616302	1	0
Account	50	-5581571090415616302	1	0
Account	51	-5581571090415616302	1	0
Account	52	-5581571090415616302	1	0
Account	53	-5581571090415616302	1	0
Account	54	-5581571090415616302	1	0
Account	55	-5581571090415616302	1	0
Account	56	-5581571090415616302	1	0
Account	57	-5581571090415616302	1	0
Account	58	-5581571090415616302	1	0
Account	59	-5581571090415616302	1	0
Account	62	-5581571090415616302	1	0
Account	63	-5581571090415616302	1	0
Account	60	8721565112483586581	2	0
Account	61	6506013475689134148	3	0
\.
COPY public.umbel_state (kind, key, format, state) FROM stdin;
Account	ada	1	{"cents":70}
\.
SELECT pg_catalog.setval('public.umbel_mail_n_seq', 5, true);
ALTER TABLE ONLY public.umbel_cursor
    ADD CONSTRAINT umbel_cursor_pkey PRIMARY KEY (kind, name);
ALTER TABLE ONLY public.umbel_event
    ADD CONSTRAINT umbel_event_pkey PRIMARY KEY (kind, shard, number);
ALTER TABLE ONLY public.umbel_mail
    ADD CONSTRAINT umbel_mail_pkey PRIMARY KEY (kind, shard, due, n);
ALTER TABLE ONLY public.umbel_migrations
    ADD CONSTRAINT umbel_migrations_pkey PRIMARY KEY (module, version);
ALTER TABLE ONLY public.umbel_receipt
    ADD CONSTRAINT umbel_receipt_pkey PRIMARY KEY (key, id, kind);
ALTER TABLE ONLY public.umbel_shard
    ADD CONSTRAINT umbel_shard_pkey PRIMARY KEY (kind, shard);
ALTER TABLE ONLY public.umbel_state
    ADD CONSTRAINT umbel_state_pkey PRIMARY KEY (kind, key);
CREATE UNIQUE INDEX umbel_mail_name ON public.umbel_mail USING btree (key, name, kind) WHERE (name IS NOT NULL);
CREATE INDEX umbel_receipt_until ON public.umbel_receipt USING btree (kind, until);
