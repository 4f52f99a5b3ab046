package sqlitestore

import "context"

// runCommitter commits batches until the queue is closed. The next batch gathers while one is being written, so
// batches grow with the load, and a single change never waits for others.
func (db *DB) runCommitter() {
	defer close(db.stopped)
	for {
		batch := db.queue.take()
		if len(batch) == 0 {
			return
		}
		err := db.commit(batch)
		for _, change := range batch {
			change.done(err)
		}
	}
}

// commit applies changes in one transaction. They are durable if it returns nil.
func (db *DB) commit(batch []change) error {
	return db.use(context.Background(), func(c *conn) error {
		err := db.transact(c, batch)
		if err != nil {
			_, _ = c.exec("ROLLBACK") // fails if SQLite has rolled back by itself
		}
		return err
	})
}

func (db *DB) transact(c *conn, batch []change) error {
	if _, err := c.exec("BEGIN"); err != nil {
		return err
	}
	for _, change := range batch {
		if err := change.apply(c); err != nil {
			return err
		}
	}
	inboxBytes, err := inboxUsage(c)
	if err != nil {
		return err
	}
	stateBytes, err := stateUsage(c)
	if err != nil {
		return err
	}
	if _, err := c.exec("COMMIT"); err != nil {
		return err
	}
	db.inboxBytes.Store(inboxBytes)
	db.stateBytes.Store(stateBytes)
	return nil
}

// write queues a change and waits until it is durable. If ctx ends first, apply may still run. So apply must use
// copies of the caller's arguments, and the caller may read its results only if write returns nil.
func (db *DB) write(ctx context.Context, size int, apply func(*conn) error) error {
	committed := make(chan error, 1)
	err := db.queue.add(change{size: size, apply: apply, done: func(err error) { committed <- err }}, queueLimit)
	if err != nil {
		return err
	}
	select {
	case err := <-committed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
