package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A nameCleaner clears the values that the Client has retained under the blinded names of past epochs.
type nameCleaner struct {
	life      context.Context
	table     *groupTable
	driver    *groupDriver
	publisher *publisher
}

// clearRetained clears the values retained under names. It returns the names that were cleared,
// and the relay's refusal of any others. err is set if ctx is done or the Client has ended.
func (c *nameCleaner) clearRetained(ctx context.Context, names []retainedName) (cleared []retainedName, refused, err error) {
	sent := make([]*outbox.Message, 0, len(names))
	for _, r := range names {
		p, failed := c.publisher.enqueue(ctx, topicKey(r.Name), nil, sendOptions{retain: true})
		if failed != nil {
			err = failed
			break
		}
		sent = append(sent, p)
	}
	for i, p := range sent { // even if ctx is done, in which case Await withdraws them
		var re *RefusedError
		switch _, failed := c.publisher.out.Await(ctx, p); {
		case failed == nil:
			cleared = append(cleared, names[i])
		case errors.As(failed, &re):
			refused = fmt.Errorf("client: clearing what is retained under old names: %w", failed)
		default:
			err = failed
		}
	}
	return cleared, refused, err
}

// clearOld clears the retained values of past epochs until the Client ends: those that it retained
// as a member, and those that Group.Remove left. Refusals are retried when a group changes.
func (c *nameCleaner) clearOld() {
	for {
		names, changed := c.table.names()
		for _, n := range names {
			if err := c.clearOldOf(n); err != nil && c.life.Err() == nil {
				c.driver.stored.Report(err)
			}
		}
		select {
		case <-changed:
		case <-c.life.Done():
			return
		}
	}
}

func (c *nameCleaner) clearOldOf(n groupName) error {
	if len(c.table.old(n)) == 0 {
		return nil
	}
	unlock, err := c.table.lockNames(c.life)
	if err != nil {
		return err
	}
	names := c.table.old(n) // every publication under an old key is queued or sent by now
	unlock()
	cleared, _, _ := c.clearRetained(c.life, names)
	ctx, cancel := context.WithTimeout(c.life, store.Timeout)
	defer cancel()
	return c.forgetRetained(ctx, n, cleared)
}

func (c *nameCleaner) forgetRetained(ctx context.Context, n groupName, cleared []retainedName) error {
	if len(cleared) == 0 {
		return nil
	}
	return c.driver.editRetained(ctx, n, func(names []retainedName) []retainedName {
		return slices.DeleteFunc(names, func(r retainedName) bool { return slices.Contains(cleared, r) })
	})
}
