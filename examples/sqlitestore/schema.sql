-- The setting secure_delete alone does not erase a short value: when SQLite moves rows between pages, it can leave
-- copies behind. So a page of padding pushes each value out of its row into overflow pages, which never move.

-- An address is its realm, as one byte, followed by its name. Times are microseconds since 1970.
CREATE TABLE entries (
	seq       INTEGER PRIMARY KEY AUTOINCREMENT, -- AUTOINCREMENT never reuses a number
	realm     INTEGER NOT NULL,                  -- of the recipient
	recipient BLOB NOT NULL,
	sender    BLOB NOT NULL,
	id        BLOB NOT NULL,
	form      INTEGER NOT NULL,
	flags     INTEGER NOT NULL,
	stored    INTEGER NOT NULL,
	expires   INTEGER NOT NULL,                  -- the largest integer means never
	counted   INTEGER NOT NULL,                  -- whether it counts against Quota.SenderTotal
	size      INTEGER NOT NULL,                  -- of data
	padding   BLOB NOT NULL DEFAULT (zeroblob(1024)),
	data      BLOB NOT NULL
) STRICT;

CREATE INDEX entries_in_order ON entries (recipient, seq);
CREATE INDEX entries_by_sender ON entries (recipient, sender, id, size);
CREATE INDEX entries_by_recipient_expiry ON entries (recipient, expires);
CREATE INDEX entries_by_expiry ON entries (expires);
CREATE INDEX entries_counted ON entries (sender, expires) WHERE counted;

-- Triggers keep these sums, so that a put need not count a whole inbox. They include expired entries.
CREATE TABLE inboxes (recipient BLOB PRIMARY KEY, messages INTEGER NOT NULL, bytes INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE realms (realm INTEGER PRIMARY KEY, messages INTEGER NOT NULL, bytes INTEGER NOT NULL) STRICT;

CREATE TRIGGER entry_added AFTER INSERT ON entries BEGIN
	INSERT INTO inboxes VALUES (new.recipient, 1, new.size)
		ON CONFLICT DO UPDATE SET messages = messages + 1, bytes = bytes + new.size;
	INSERT INTO realms VALUES (new.realm, 1, new.size)
		ON CONFLICT DO UPDATE SET messages = messages + 1, bytes = bytes + new.size;
END;

CREATE TRIGGER entry_replaced AFTER UPDATE OF size ON entries BEGIN
	UPDATE inboxes SET bytes = bytes + new.size - old.size WHERE recipient = old.recipient;
	UPDATE realms SET bytes = bytes + new.size - old.size WHERE realm = old.realm;
END;

CREATE TRIGGER entry_removed AFTER DELETE ON entries BEGIN
	UPDATE inboxes SET messages = messages - 1, bytes = bytes - old.size WHERE recipient = old.recipient;
	DELETE FROM inboxes WHERE recipient = old.recipient AND messages = 0;
	UPDATE realms SET messages = messages - 1, bytes = bytes - old.size WHERE realm = old.realm;
END;

-- The inbox.State. Its names are blobs, since they need not be UTF-8.
CREATE TABLE items (
	bucket  BLOB NOT NULL,
	key     BLOB NOT NULL,
	cost    INTEGER NOT NULL, -- against Options.MaxStateBytes
	padding BLOB NOT NULL DEFAULT (zeroblob(1024)),
	value   BLOB NOT NULL,
	PRIMARY KEY (bucket, key)
) STRICT;

CREATE TABLE item_total (cost INTEGER NOT NULL) STRICT;
INSERT INTO item_total VALUES (0);

CREATE TRIGGER item_added AFTER INSERT ON items BEGIN
	UPDATE item_total SET cost = cost + new.cost;
END;

CREATE TRIGGER item_replaced AFTER UPDATE ON items BEGIN
	UPDATE item_total SET cost = cost + new.cost - old.cost;
END;

CREATE TRIGGER item_removed AFTER DELETE ON items BEGIN
	UPDATE item_total SET cost = cost - old.cost;
END;
