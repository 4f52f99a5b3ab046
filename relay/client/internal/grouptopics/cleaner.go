package grouptopics

import (
	"context"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A nameCleaner clears the values that the client has retained under the blinded names of past epochs.
type nameCleaner struct {
	life      context.Context
	driver    *groupdriver.Driver
	naming    groupdriver.Lock // see Topics
	publisher Publisher
	report    func(error) // report receives the errors of the Store.
}

// retained returns the blinded names under which the client has retained values. Each is cleared when its epoch
// ends, even if the value has been replaced since.
func retained(v *groupdriver.View) []groups.RetainedName {
	if v.State == nil {
		return nil
	}
	return v.Retained
}

// old returns a group's retained names from earlier epochs.
func (c *nameCleaner) old(n groupdriver.Name) []groups.RetainedName {
	v := c.driver.Table.Get(n)
	return slices.DeleteFunc(slices.Clone(v.Retained), func(r groups.RetainedName) bool { return r.Epoch == v.KeyEpoch() })
}

// clearRetained clears the values retained under names. It returns the names that were cleared,
// and the relay's refusal of any others. err is set if ctx is done or the client has ended.
func (c *nameCleaner) clearRetained(ctx context.Context, names []groups.RetainedName) (cleared []groups.RetainedName, refused, err error) {
	sent := make([]func() error, 0, len(names))
	for _, r := range names {
		await, failed := c.publisher.Clear(ctx, r.Name)
		if failed != nil {
			err = failed
			break
		}
		sent = append(sent, await)
	}
	for i, await := range sent { // even if ctx is done, in which case that withdraws them
		failed := await()
		switch {
		case failed == nil:
			cleared = append(cleared, names[i])
		case c.publisher.IsRefusal(failed):
			refused = fmt.Errorf("client: clearing what is retained under old names: %w", failed)
		default:
			err = failed
		}
	}
	return cleared, refused, err
}

// clearOld clears the retained values of past epochs until the client ends: those that it retained
// as a member, and those that Group.Remove left. Refusals are retried when a group changes.
func (c *nameCleaner) clearOld() {
	for {
		names, changed := c.driver.Table.Names()
		for _, n := range names {
			if err := c.clearOldOf(n); err != nil && c.life.Err() == nil {
				c.report(err)
			}
		}
		select {
		case <-changed:
		case <-c.life.Done():
			return
		}
	}
}

func (c *nameCleaner) clearOldOf(n groupdriver.Name) error {
	if len(c.old(n)) == 0 {
		return nil
	}
	unlock, err := c.naming.Acquire(c.life)
	if err != nil {
		return err
	}
	names := c.old(n) // every publication under an old key is queued or sent by now
	unlock()
	cleared, _, _ := c.clearRetained(c.life, names)
	ctx, cancel := context.WithTimeout(c.life, store.Timeout)
	defer cancel()
	return c.forgetRetained(ctx, n, cleared)
}

func (c *nameCleaner) forgetRetained(ctx context.Context, n groupdriver.Name, cleared []groups.RetainedName) error {
	if len(cleared) == 0 {
		return nil
	}
	return c.driver.EditRetained(ctx, n, func(names []groups.RetainedName) []groups.RetainedName {
		return slices.DeleteFunc(names, func(r groups.RetainedName) bool { return slices.Contains(cleared, r) })
	})
}
