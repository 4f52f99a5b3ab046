-- A dump of schema version 1, for TestVersion1OpensWhole. Do not change it: later releases must open it.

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

CREATE SCHEMA sotto_v1;

CREATE FUNCTION sotto_v1.evict(node bigint, sets_lock bigint, gone text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
	PERFORM FROM nodes WHERE id = node FOR UPDATE;
	IF NOT FOUND THEN
		RETURN false;
	END IF;
	PERFORM pg_advisory_xact_lock(sets_lock);
	DELETE FROM nodes WHERE id = node;
	PERFORM pg_notify(prefix, gone) FROM bus;
	RETURN true;
END $$;

CREATE FUNCTION sotto_v1.fence(node bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
	PERFORM FROM nodes WHERE id = node FOR KEY SHARE;
	IF NOT FOUND THEN
		RAISE 'node % has been evicted', node USING ERRCODE = 'ST001';
	END IF;
END $$;

CREATE FUNCTION sotto_v1.put_entries(p_now bigint, p_room bigint, p_quotas bigint[], p_safe_messages bigint, p_safe_bytes bigint, p_simple boolean[], p_absent integer[], p_connected integer[], p_slot integer[], p_inbox bytea[], p_pair bytea[], p_id bytea[], p_sender bytea[], p_due bigint[], p_header bytea[], p_data bytea[]) RETURNS TABLE(r_put integer, r_outcome text, r_seq bigint, r_size integer, r_header bytea)
    LANGUAGE plpgsql
    AS $$
DECLARE
	never CONSTANT bigint := 9223372036854775807;
	v_rest integer[]; -- the puts that must be decided one by one
	v_fitting integer[];
	v_seqs bigint[];
	-- The current inbox. Its row is written after its last put.
	v_key bytea;
	v_messages bigint;
	v_bytes bigint;
	v_next_due bigint;
	v_exists boolean;
	v_changed boolean;
	v_connected boolean;
	-- What senders have in it, by slot, if that has been counted.
	v_sender_messages bigint[];
	v_sender_bytes bigint[];
	-- The current put.
	i integer;
	q integer;
	v_size integer;
	v_slot integer;
	v_count bigint;
	v_sum bigint;
BEGIN
	-- Most inboxes are far from their quotas and get no repeat. One statement serves all of those.
	IF p_simple IS NULL THEN
		v_rest := ARRAY (SELECT generate_series(1, cardinality(p_inbox)));
	ELSE
		WITH puts AS (
			SELECT * FROM unnest(p_simple, p_inbox, p_pair, p_id, p_due, p_header, p_data)
			WITH ORDINALITY p (simple, inbox, pair, id, due, header, data, n)
		), grown AS (
			INSERT INTO inboxes AS old
			SELECT inbox, count(*), sum(length(data)), min(due) FROM puts GROUP BY inbox
			HAVING count(*) <= p_safe_messages AND sum(length(data)) <= p_safe_bytes
				AND bool_and(simple AND (SELECT 1 FROM entries WHERE pair = puts.pair AND id = puts.id LIMIT 1) IS NULL)
			ON CONFLICT (key) DO UPDATE
			SET messages = old.messages + excluded.messages, bytes = old.bytes + excluded.bytes, next_due = least(old.next_due, excluded.next_due)
			WHERE old.messages + excluded.messages <= p_safe_messages AND old.bytes + excluded.bytes <= p_safe_bytes
			RETURNING key
		), stored AS (
			INSERT INTO entries (due, size, inbox, pair, id, header, data)
			SELECT due, length(data), inbox, pair, id, header, data FROM puts WHERE inbox = ANY (ARRAY (TABLE grown)) ORDER BY n
			RETURNING seq
		)
		SELECT ARRAY (SELECT n FROM puts WHERE inbox = ANY (ARRAY (TABLE grown)) ORDER BY n),
			ARRAY (SELECT n FROM puts WHERE inbox <> ALL (ARRAY (TABLE grown)) ORDER BY n),
			ARRAY (SELECT seq FROM stored ORDER BY seq)
		INTO v_fitting, v_rest, v_seqs;
		RETURN QUERY SELECT n, 'stored', seq, 0, NULL::bytea FROM unnest(v_fitting, v_seqs) s (n, seq);
	END IF;

	FOREACH i IN ARRAY v_rest LOOP
		IF v_key IS DISTINCT FROM p_inbox[i] THEN
			v_key := p_inbox[i];
			SELECT messages, bytes, next_due INTO v_messages, v_bytes, v_next_due FROM inboxes WHERE key = v_key;
			v_exists := FOUND;
			IF NOT v_exists THEN
				v_messages := 0;
				v_bytes := 0;
				v_next_due := never;
			END IF;
			v_changed := false;
			v_connected := NULL;
		END IF;

		r_put := i;
		v_size := length(p_data[i]);
		v_slot := p_slot[i];
		q := p_absent[i];
		IF q <> p_connected[i] THEN
			IF v_connected IS NULL THEN
				v_connected := EXISTS (SELECT FROM set_rows WHERE kind = 0 AND name = v_key AND NOT passive);
			END IF;
			IF v_connected THEN
				q := p_connected[i];
			END IF;
		END IF;

		<<put>>
		BEGIN
			IF p_due[i] <= p_now THEN
				r_outcome := 'too late';
				EXIT put;
			END IF;

			IF v_messages > 0 AND p_id[i] IS NOT NULL THEN
				SELECT seq INTO r_seq FROM entries WHERE pair = p_pair[i] AND id = p_id[i] AND due > p_now;
				IF FOUND THEN
					r_outcome := 'repeat';
					EXIT put;
				END IF;
			END IF;

			-- A sender has no more than the whole inbox, so most puts need no closer look.
			IF v_messages >= least(p_quotas[q + 1], p_quotas[q + 3]) OR v_bytes + v_size > least(p_quotas[q + 2], p_quotas[q + 4]) THEN
				IF v_next_due <= p_now THEN
					r_outcome := 'expired';
					FOR r_seq, r_size, r_header IN
						WITH gone AS (DELETE FROM entries WHERE inbox = v_key AND due <= p_now RETURNING seq, size, header, due)
						SELECT seq, size, header FROM gone ORDER BY due, seq
					LOOP
						RETURN NEXT;
					END LOOP;
					SELECT count(*), coalesce(sum(size), 0), coalesce(min(due), never) INTO v_messages, v_bytes, v_next_due
					FROM entries WHERE inbox = v_key;
					v_changed := true;
					v_sender_messages := NULL;
				END IF;

				IF v_sender_messages[v_slot] IS NULL AND (v_messages >= p_quotas[q + 3] OR v_bytes + v_size > p_quotas[q + 4]) THEN
					SELECT count(*), coalesce(sum(size), 0) INTO v_count, v_sum FROM entries WHERE pair = p_pair[i];
					v_sender_messages[v_slot] := v_count;
					v_sender_bytes[v_slot] := v_sum;
				END IF;

				r_outcome := CASE
					WHEN v_sender_messages[v_slot] >= p_quotas[q + 3] THEN 'sender quota'
					WHEN v_size > p_quotas[q + 2] THEN 'inbox full'
					WHEN p_quotas[q + 6] = 0 AND (v_messages >= p_quotas[q + 1] OR v_bytes + v_size > p_quotas[q + 2]) THEN 'inbox full'
					WHEN v_sender_messages[v_slot] > 0 AND v_sender_bytes[v_slot] + v_size > p_quotas[q + 4] THEN 'sender quota'
				END;
				EXIT put WHEN r_outcome IS NOT NULL;
			END IF;

			IF p_quotas[q + 5] < never THEN
				IF (SELECT count(*) FROM entries WHERE counted_for = p_sender[i] AND due > p_now) >= p_quotas[q + 5] THEN
					r_outcome := 'sender quota';
					EXIT put;
				END IF;
			END IF;

			IF p_room <= 0 THEN
				r_outcome := 'storage full';
				EXIT put;
			END IF;

			WHILE v_messages >= p_quotas[q + 1] OR v_bytes + v_size > p_quotas[q + 2] LOOP
				DELETE FROM entries WHERE ctid = (SELECT ctid FROM entries WHERE inbox = v_key ORDER BY seq LIMIT 1)
				RETURNING 'dropped', seq, size, header INTO r_outcome, r_seq, r_size, r_header;
				EXIT WHEN NOT FOUND;
				RETURN NEXT;
				v_messages := v_messages - 1;
				v_bytes := v_bytes - r_size;
				v_sender_messages := NULL;
			END LOOP;

			INSERT INTO entries (due, size, inbox, pair, id, counted_for, header, data)
			VALUES (p_due[i], v_size, v_key, p_pair[i], p_id[i], CASE WHEN p_quotas[q + 5] < never THEN p_sender[i] END, p_header[i], p_data[i])
			RETURNING seq INTO r_seq;
			r_outcome := 'stored';
			p_room := p_room - v_size;
			v_messages := v_messages + 1;
			v_bytes := v_bytes + v_size;
			v_next_due := least(v_next_due, p_due[i]);
			v_changed := true;
			IF v_sender_messages[v_slot] IS NOT NULL THEN
				v_sender_messages[v_slot] := v_sender_messages[v_slot] + 1;
				v_sender_bytes[v_slot] := v_sender_bytes[v_slot] + v_size;
			END IF;
		END;
		r_header := NULL;
		RETURN NEXT;

		IF v_changed AND v_key IS DISTINCT FROM p_inbox[i + 1] THEN
			IF v_messages = 0 THEN
				DELETE FROM inboxes WHERE key = v_key;
			ELSIF v_exists THEN
				UPDATE inboxes SET messages = v_messages, bytes = v_bytes, next_due = v_next_due WHERE key = v_key;
			ELSE
				INSERT INTO inboxes VALUES (v_key, v_messages, v_bytes, v_next_due);
			END IF;
		END IF;
	END LOOP;
END $$;

CREATE FUNCTION sotto_v1.shrink_inbox(p_key bytea, p_messages bigint, p_bytes bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
	DELETE FROM inboxes WHERE key = p_key AND messages <= p_messages;
	IF NOT FOUND THEN
		UPDATE inboxes SET messages = messages - p_messages, bytes = bytes - p_bytes WHERE key = p_key;
	END IF;
END $$;

SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE sotto_v1.bus (
    prefix text DEFAULT ('sotto_'::text || replace((gen_random_uuid())::text, '-'::text, ''::text)) NOT NULL,
    last_node bigint DEFAULT 0 NOT NULL
);

CREATE TABLE sotto_v1.entries (
    seq bigint NOT NULL,
    due bigint NOT NULL,
    leased_until bigint,
    leased_by bigint,
    size integer NOT NULL,
    inbox bytea NOT NULL,
    pair bytea NOT NULL,
    id bytea,
    counted_for bytea,
    header bytea NOT NULL,
    data bytea NOT NULL
)
WITH (toast_tuple_target='8160', autovacuum_vacuum_scale_factor='0.05');
ALTER TABLE ONLY sotto_v1.entries ALTER COLUMN data SET STORAGE EXTERNAL;

ALTER TABLE sotto_v1.entries ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME sotto_v1.entries_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE sotto_v1.inboxes (
    key bytea NOT NULL,
    messages bigint NOT NULL,
    bytes bigint NOT NULL,
    next_due bigint NOT NULL
)
WITH (fillfactor='70');

CREATE TABLE sotto_v1.meta (
    version integer NOT NULL
);

CREATE TABLE sotto_v1.nodes (
    id bigint NOT NULL,
    name text DEFAULT ''::text NOT NULL,
    joined timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    expires timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);

CREATE UNLOGGED TABLE sotto_v1.set_rows (
    kind smallint NOT NULL,
    name bytea NOT NULL,
    node bigint NOT NULL,
    id bigint NOT NULL,
    "position" bigint NOT NULL,
    passive boolean NOT NULL,
    value bytea NOT NULL
);

CREATE TABLE sotto_v1.state (
    bucket bytea NOT NULL,
    head bytea NOT NULL,
    digest bytea NOT NULL,
    tail bytea NOT NULL,
    value bytea NOT NULL
);

COPY sotto_v1.bus (prefix, last_node) FROM stdin;
sotto_e81234e483d7499fb5ce72ddc17aa4df	0
\.

COPY sotto_v1.entries (seq, due, leased_until, leased_by, size, inbox, pair, id, counted_for, header, data) FROM stdin;
1	1900000000000000002	\N	\N	5	\\x01616e6e	\\x789df46e55a15c4a676d32714b8f2618	\\x01000000000000000000000000000002	\\x0162656e	\\x030401000000000000000000000000000002000000006553f1000000000100000000713fb30000000002010000000362656e	\\x6669727374
2	9223372036854775807	\N	\N	0	\\x01616e6e	\\xa58d8c9eafdfc79273f2c57ccd959548	\N	\N	\\x000000000000000000000000000000000000fffffff1886e090000000000fffffff1886e09000000000002000003206c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e67	\\x
3	9223372036854775807	\N	\N	2	\\x026c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6950b77638b2af5f754276f1012fb65153f6b65ada467a8a65837fa25c22e984	\\x7e2de6d7f27cb644f66f0321f9c8fc00	\N	\\x0162656e	\\x000000000000000000000000000000000000fffffff1886e0900000000000000003afff4417f00000000010000000362656e6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e67	\\x00ff
\.

COPY sotto_v1.inboxes (key, messages, bytes, next_due) FROM stdin;
\\x01616e6e	2	5	1900000000000000002
\\x026c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6950b77638b2af5f754276f1012fb65153f6b65ada467a8a65837fa25c22e984	1	2	9223372036854775807
\.

COPY sotto_v1.meta (version) FROM stdin;
1
\.

COPY sotto_v1.nodes (id, name, joined, expires) FROM stdin;
\.

COPY sotto_v1.set_rows (kind, name, node, id, "position", passive, value) FROM stdin;
\.

COPY sotto_v1.state (bucket, head, digest, tail, value) FROM stdin;
\\x62	\\x	\\x	\\x	\\x
\\x62	\\x6b00	\\x	\\x	\\x76616c7565
\\x62	\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e67	\\x6fb39b591a7365c7e2f4f121e76c2f91bc764f5ba1bcda82c73342f0be3d672e	\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e67	\\x78
\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6950b77638b2af5f754276f1012fb65153f6b65ada467a8a65837fa25c22e984	\\x	\\x	\\x	\\x
\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6950b77638b2af5f754276f1012fb65153f6b65ada467a8a65837fa25c22e984	\\x6b00	\\x	\\x	\\x76616c7565
\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6950b77638b2af5f754276f1012fb65153f6b65ada467a8a65837fa25c22e984	\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e67	\\x6fb39b591a7365c7e2f4f121e76c2f91bc764f5ba1bcda82c73342f0be3d672e	\\x6c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e676c6f6e67	\\x78
\.

SELECT pg_catalog.setval('sotto_v1.entries_seq_seq', 3, true);

ALTER TABLE ONLY sotto_v1.entries
    ADD CONSTRAINT entries_pkey PRIMARY KEY (inbox, seq);

ALTER TABLE ONLY sotto_v1.inboxes
    ADD CONSTRAINT inboxes_pkey PRIMARY KEY (key);

ALTER TABLE ONLY sotto_v1.nodes
    ADD CONSTRAINT nodes_pkey PRIMARY KEY (id);

ALTER TABLE ONLY sotto_v1.set_rows
    ADD CONSTRAINT set_rows_pkey PRIMARY KEY (kind, name, node, id);

ALTER TABLE ONLY sotto_v1.state
    ADD CONSTRAINT state_pkey PRIMARY KEY (bucket, head, digest);

CREATE INDEX entries_counted ON sotto_v1.entries USING btree (counted_for) WHERE (counted_for IS NOT NULL);

CREATE INDEX entries_due ON sotto_v1.entries USING btree (due) WHERE (due < '9223372036854775807'::bigint);

CREATE INDEX entries_pair ON sotto_v1.entries USING btree (pair, id);

ALTER TABLE ONLY sotto_v1.set_rows
    ADD CONSTRAINT set_rows_node_fkey FOREIGN KEY (node) REFERENCES sotto_v1.nodes(id) ON DELETE CASCADE;

