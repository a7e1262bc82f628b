--
-- PostgreSQL database dump
--

\restrict abc

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: size; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.size AS ENUM (
    'small',
    'large'
);


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: item; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.item (
    id bigint NOT NULL,
    name text NOT NULL,
    note text,
    size public.size,
    tags text[],
    png bytea,
    facts jsonb,
    letters integer GENERATED ALWAYS AS (length(name)) STORED
);


--
-- Name: items(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.items() RETURNS bigint
    LANGUAGE sql
    BEGIN ATOMIC
 SELECT
         CASE
             WHEN true THEN count(*)
             ELSE NULL::bigint
         END AS "case"
    FROM public.item;
END;


--
-- Name: trim_name(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.trim_name() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN NEW.name := trim(NEW.name); RETURN NEW; END; $$;


--
-- Name: item_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.item ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.item_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: sale; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.sale (
    item bigint
);


--
-- Data for Name: item; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.item (id, name, note, size, tags, png, facts) FROM stdin;
1	tea	it's\tgrün;\nCOMMIT;\n\\.\n\\N \\u00e4\v	small	{"a b",c}	\\x00ff	{"a": "b\\"c"}
2	milk	\N	\N	\N	\N	\N
\.


--
-- Data for Name: sale; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.sale (item) FROM stdin;
\.


--
-- Name: item_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.item_id_seq', 2, true);


--
-- Name: item item_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.item
    ADD CONSTRAINT item_pkey PRIMARY KEY (id);


--
-- Name: item trim_name; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER trim_name BEFORE INSERT ON public.item FOR EACH ROW EXECUTE FUNCTION public.trim_name();


--
-- Name: sale sale_item_fkey; Type: FK CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.sale
    ADD CONSTRAINT sale_item_fkey FOREIGN KEY (item) REFERENCES public.item(id);


--
-- PostgreSQL database dump complete
--

\unrestrict abc

