-- Version 1 of the schema, which functions.sql completes. Names are resolved through search_path.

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
	key       bytea PRIMARY KEY, -- see addressKey
	messages  bigint NOT NULL,
	bytes     bigint NOT NULL,
	next_due  bigint NOT NULL, -- no entry expires earlier
	first_seq bigint NOT NULL DEFAULT 0 -- no entry has a lower number; see upgradeSchema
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
