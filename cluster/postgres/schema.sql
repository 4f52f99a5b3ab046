-- Version 1 of the schema. Names are resolved through search_path.

CREATE TABLE meta (
	version integer NOT NULL
);
ALTER TABLE meta REPLICA IDENTITY FULL; -- a published table without a primary key needs this to be updated

-- Membership.

-- bus has one row. The names of the notification channels start with prefix, so that roles that
-- cannot read this table can neither listen nor notify.
CREATE TABLE bus (
	prefix    text NOT NULL DEFAULT 'sotto_' || replace(gen_random_uuid()::text, '-', ''),
	last_node bigint NOT NULL DEFAULT 0
);
ALTER TABLE bus REPLICA IDENTITY FULL;
INSERT INTO bus DEFAULT VALUES;

CREATE TABLE nodes (
	id      bigint PRIMARY KEY,
	name    text NOT NULL DEFAULT '',
	joined  timestamptz NOT NULL DEFAULT clock_timestamp(),
	expires timestamptz NOT NULL DEFAULT clock_timestamp()
);

-- A crash ends every membership, so the rows need not survive one. There is no index on node,
-- because only an eviction would use it. position has no sequence, which would be unlogged too:
-- PostgreSQL 15 cannot read such a one on a standby that has been promoted.
CREATE UNLOGGED TABLE set_rows (
	kind     smallint NOT NULL,
	name     bytea NOT NULL, -- see addressKey
	node     bigint NOT NULL REFERENCES nodes ON DELETE CASCADE,
	id       bigint NOT NULL,
	position bigint NOT NULL, -- within its set
	passive  boolean NOT NULL,
	value    bytea NOT NULL,
	PRIMARY KEY (kind, name, node, id)
);

-- fence keeps a node from being evicted until the transaction ends, and fails if it has been.
CREATE FUNCTION fence(node bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	PERFORM FROM nodes WHERE id = node FOR KEY SHARE;
	IF NOT FOUND THEN
		RAISE 'node % has been evicted', node USING ERRCODE = 'ST001';
	END IF;
END $$;

-- evict removes a node with its rows, and announces that. It first waits for the node's
-- transactions, and then for all updates of sets, which share the advisory lock sets_lock.
CREATE FUNCTION evict(node bigint, sets_lock bigint, gone text) RETURNS boolean LANGUAGE plpgsql AS $$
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

-- Stores.
--
-- Times that are compared are nanoseconds since 1970, and the greatest bigint means never. Whoever
-- changes an inbox or its entries holds the advisory lock of its address (see setLock).
--
-- Each index of entries has a column or a predicate of its own. A statement therefore has only one
-- index to choose, and a plan that was made for an empty table stays good.

-- An inbox has a row while it has entries. The sums include expired entries.
CREATE TABLE inboxes (
	key      bytea PRIMARY KEY, -- see addressKey
	messages bigint NOT NULL,
	bytes    bigint NOT NULL,
	next_due bigint NOT NULL -- no entry expires earlier
) WITH (fillfactor = 70);

CREATE TABLE entries (
	seq          bigint GENERATED ALWAYS AS IDENTITY (CACHE 1),
	due          bigint NOT NULL, -- when it expires
	leased_until bigint,
	leased_by    bigint, -- a node, or a negative number that stands for a process outside a cluster
	size         integer NOT NULL, -- of data
	inbox        bytea NOT NULL,
	pair         bytea NOT NULL, -- a hash of recipient and sender
	id           bytea,
	counted_for  bytea, -- the sender's key, if the entry counts towards Quota.SenderTotal
	header       bytea NOT NULL, -- see appendHeader
	data         bytea NOT NULL,
	PRIMARY KEY (inbox, seq)
) WITH (toast_tuple_target = 8160, autovacuum_vacuum_scale_factor = 0.05);
ALTER TABLE entries ALTER data SET STORAGE EXTERNAL; -- ciphertext does not compress
CREATE INDEX entries_pair ON entries (pair, id);
CREATE INDEX entries_counted ON entries (counted_for) WHERE counted_for IS NOT NULL;
CREATE INDEX entries_due ON entries (due) WHERE due < 9223372036854775807;

-- A key is head || tail. Only long keys have a tail, and digest is its hash.
CREATE TABLE state (
	bucket bytea NOT NULL, -- see appendName
	head   bytea NOT NULL,
	digest bytea NOT NULL,
	tail   bytea NOT NULL,
	value  bytea NOT NULL,
	PRIMARY KEY (bucket, head, digest)
);

-- shrink_inbox accounts for entries that have been deleted.
CREATE FUNCTION shrink_inbox(p_key bytea, p_messages bigint, p_bytes bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	DELETE FROM inboxes WHERE key = p_key AND messages <= p_messages;
	IF NOT FOUND THEN
		UPDATE inboxes SET messages = messages - p_messages, bytes = bytes - p_bytes WHERE key = p_key;
	END IF;
END $$;

-- put_entries decides and stores a batch of puts, which must be grouped by inbox. It returns a row
-- for each put, preceded by one for each entry that the put has removed ('expired' or 'dropped').
-- The caller holds the locks of the inboxes, and of the senders that have a SenderTotal.
-- Only nodes of earlier releases pass p_simple and the safe size; this one uses insertSimple instead.
CREATE FUNCTION put_entries(
	p_now bigint,
	p_room bigint, -- bytes until the store is full
	p_quotas bigint[], -- groups of Messages, Bytes, PerSender, SenderBytes, SenderTotal, DropOldest
	p_safe_messages bigint, p_safe_bytes bigint, -- an inbox up to this size meets the quotas of all simple puts
	-- The others have an element for each put.
	p_simple boolean[], -- see findSimple; NULL if no put is
	p_absent integer[], p_connected integer[], -- offsets in p_quotas
	p_slot integer[], -- the same number for puts with the same pair
	p_inbox bytea[], p_pair bytea[], p_id bytea[], p_sender bytea[], p_due bigint[], p_header bytea[], p_data bytea[]
) RETURNS TABLE (r_put integer, r_outcome text, r_seq bigint, r_size integer, r_header bytea) LANGUAGE plpgsql AS $$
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
