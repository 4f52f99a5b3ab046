-- The functions that change inboxes. They replace those of an existing schema, so their signatures must not change.
--
-- While a snapshot is held, as by pg_dump, indexes keep pointing to deleted rows and to the old versions
-- of updated ones. Two habits keep a statement from visiting them all:
--   - A scan of an inbox starts at inboxes.first_seq.
--   - An inbox's row is looked up backwards, since its latest version is usually the last in the index, and
--     is then changed by its location. With "key = ...", the planner would ignore the order.

-- shrink_inbox accounts for entries that have been deleted.
CREATE OR REPLACE FUNCTION shrink_inbox(p_key bytea, p_messages bigint, p_bytes bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	v_row tid;
	v_messages bigint;
BEGIN
	SELECT ctid, messages INTO v_row, v_messages FROM inboxes WHERE key BETWEEN p_key AND p_key ORDER BY key DESC LIMIT 1;
	IF v_messages <= p_messages THEN
		DELETE FROM inboxes WHERE ctid = v_row;
	ELSE
		UPDATE inboxes SET messages = messages - p_messages, bytes = bytes - p_bytes,
			first_seq = coalesce((SELECT seq FROM entries WHERE inbox = p_key AND seq >= first_seq ORDER BY seq LIMIT 1), first_seq)
		WHERE ctid = v_row;
	END IF;
END $$;

-- put_entries decides and stores a batch of puts, which must be grouped by inbox. It returns a row
-- for each put, preceded by one for each entry that the put has removed ('expired' or 'dropped').
-- The caller holds the locks of the inboxes, and of the senders that have a SenderTotal.
CREATE OR REPLACE FUNCTION put_entries(
	p_now bigint,
	p_room bigint, -- bytes until the store is full
	p_quotas bigint[], -- groups of Messages, Bytes, PerSender, SenderBytes, SenderTotal, DropOldest
	p_safe_messages bigint, p_safe_bytes bigint, -- unused
	p_simple boolean[], -- unused
	-- The others have an element for each put.
	p_absent integer[], p_connected integer[], -- offsets in p_quotas
	p_slot integer[], -- the same number for puts with the same pair
	p_inbox bytea[], p_pair bytea[], p_id bytea[], p_sender bytea[], p_due bigint[], p_header bytea[], p_data bytea[]
) RETURNS TABLE (r_put integer, r_outcome text, r_seq bigint, r_size integer, r_header bytea) LANGUAGE plpgsql AS $$
DECLARE
	never CONSTANT bigint := 9223372036854775807;
	-- The current inbox. Its row is written after its last put.
	v_key bytea;
	v_messages bigint;
	v_bytes bigint;
	v_next_due bigint;
	v_first_seq bigint;
	v_row tid; -- NULL if it has none
	v_long boolean;
	v_changed boolean;
	v_connected boolean;
	-- What senders have in it, by slot, if that has been counted.
	v_sender_messages bigint[];
	v_sender_bytes bigint[];
	-- The current put.
	q integer;
	v_size integer;
	v_slot integer;
	v_count bigint;
	v_sum bigint;
BEGIN
	FOR i IN 1 .. cardinality(p_inbox) LOOP
		IF v_key IS DISTINCT FROM p_inbox[i] THEN
			v_key := p_inbox[i];
			SELECT ctid, messages, bytes, next_due, first_seq INTO v_row, v_messages, v_bytes, v_next_due, v_first_seq
			FROM inboxes WHERE key BETWEEN v_key AND v_key ORDER BY key DESC LIMIT 1;
			IF NOT FOUND THEN
				v_first_seq := 0;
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
					-- A long inbox is searched among the expired entries of all; see countEntries.
					v_long := v_messages > 1000;
					FOR r_seq, r_size, r_header IN
						WITH gone AS (
							DELETE FROM entries WHERE ctid = ANY (ARRAY (
								SELECT ctid FROM entries WHERE NOT v_long AND inbox = v_key AND seq >= v_first_seq AND due <= p_now
								UNION ALL
								SELECT ctid FROM (
									SELECT ctid, inbox FROM entries WHERE due BETWEEN v_next_due AND p_now AND due < 9223372036854775807 OFFSET 0
								) e WHERE v_long AND inbox = v_key))
							RETURNING seq, size, header, due
						)
						SELECT seq, size, header FROM gone ORDER BY due, seq
					LOOP
						RETURN NEXT;
						v_messages := v_messages - 1;
						v_bytes := v_bytes - r_size;
					END LOOP;
					v_next_due := CASE WHEN v_long THEN p_now + 1 ELSE
						(SELECT coalesce(min(due + 0), never) FROM entries WHERE inbox = v_key AND seq >= v_first_seq) END;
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
				DELETE FROM entries WHERE ctid = (SELECT ctid FROM entries WHERE inbox = v_key AND seq >= v_first_seq ORDER BY seq LIMIT 1)
				RETURNING 'dropped', seq, size, header INTO r_outcome, r_seq, r_size, r_header;
				EXIT WHEN NOT FOUND;
				RETURN NEXT;
				v_first_seq := r_seq + 1;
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
				DELETE FROM inboxes WHERE ctid = v_row;
			ELSIF v_row IS NOT NULL THEN
				UPDATE inboxes SET messages = v_messages, bytes = v_bytes, next_due = v_next_due, first_seq = v_first_seq WHERE ctid = v_row;
			ELSE
				INSERT INTO inboxes VALUES (v_key, v_messages, v_bytes, v_next_due, v_first_seq);
			END IF;
		END IF;
	END LOOP;
END $$;
