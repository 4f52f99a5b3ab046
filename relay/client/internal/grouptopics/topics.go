// Package grouptopics seals and opens the publications of groups, and looks after the values that a client has
// retained for them (spec groups.md, "Publications"; spec native.md, "Blinded topics").
package grouptopics

import (
	"context"
	"errors"
	"sync"

	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A Publisher queues publications. It is safe for concurrent use.
type Publisher interface {
	// Retain queues a retained value without waiting for the relay.
	Retain(ctx context.Context, topic string, data []byte) error

	// Clear queues the clearing of a retained value. await waits for the relay's answer, or withdraws the
	// publication if ctx is done.
	Clear(ctx context.Context, topic string) (await func() error, err error)

	// IsRefusal reports whether the relay has refused a publication.
	IsRefusal(error) bool
}

// Topics is what the topics of a client's groups share. It is safe for concurrent use.
type Topics struct {
	driver      *groupdriver.Driver
	connections *exchange.Table
	secondary   bool
	keeper      *valueKeeper
	cleaner     *nameCleaner

	// naming serializes retained publications with changes of epoch. A removal holds it from clearing the old
	// names until the new key is in place, so that nothing is retained under an old name afterwards.
	naming groupdriver.Lock
}

// New returns the Topics of a driver and its configuration.
func New(d *groupdriver.Driver, cfg *groupdriver.Config, p Publisher) *Topics {
	naming := groupdriver.NewLock()
	return &Topics{
		driver: d, connections: cfg.Connections, secondary: cfg.Secondary, naming: naming,
		keeper: &valueKeeper{
			life: cfg.Life, table: d.Table, naming: naming, subs: cfg.Subscriptions, publisher: p,
			values: make(map[string]*keptValue),
		},
		cleaner: &nameCleaner{life: cfg.Life, driver: d, naming: naming, publisher: p, report: cfg.Stored.Report},
	}
}

// Run clears the retained values of past epochs. It returns when all work has stopped after the client's end.
func (t *Topics) Run() {
	t.cleaner.clearOld()
	t.keeper.wait()
}

// Remove clears the values that the client has retained under a group's blinded names, and then makes a call
// that removes members.
func (t *Topics) Remove(ctx context.Context, n groupdriver.Name, removal groups.Call) error {
	table := t.driver.Table
	if len(retained(table.Get(n))) > 0 && !table.Get(n).IsAdmin(table.Self) {
		_ = t.driver.Call(ctx, n, groups.Call{Op: groups.Compare})
		if !table.Get(n).IsAdmin(table.Self) { // so nothing may be cleared
			return t.driver.Call(ctx, n, removal)
		}
	}
	unlock, err := t.naming.Acquire(ctx)
	if err != nil {
		return err
	}
	unlock = sync.OnceFunc(unlock)
	defer unlock()
	cleared, refused, err := t.cleaner.clearRetained(ctx, retained(table.Get(n)))
	if err == nil {
		err = t.cleaner.forgetRetained(ctx, n, cleared)
	}
	if err != nil {
		return err
	}
	before, changed := table.Watch(n)
	returned := make(chan struct{})
	defer close(returned)
	go func() { // unlocks at the new epoch, since telling the members may take much longer
		defer unlock()
		for v := before; v.KeyEpoch() == before.KeyEpoch(); v, changed = table.Watch(n) {
			select {
			case <-changed:
			case <-returned:
				return
			}
		}
	}()
	return errors.Join(t.driver.Call(ctx, n, removal), refused)
}

func topicKey(name string) subscription.Key {
	return subscription.Key{Kind: subscription.Topic, Name: name}
}
