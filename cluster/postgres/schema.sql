-- Version 1 of the schema. Names are resolved through search_path.

CREATE TABLE meta (
	version integer NOT NULL
);

-- Membership.

CREATE TABLE nodes (
	id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY
);

CREATE TABLE set_rows (
	kind     smallint NOT NULL,
	name     bytea NOT NULL, -- see addressKey
	node     bigint NOT NULL REFERENCES nodes ON DELETE CASCADE,
	id       bigint NOT NULL,
	position bigint GENERATED ALWAYS AS IDENTITY,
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

-- Stores.
