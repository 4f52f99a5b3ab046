package pool

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

const (
	relaysBucket = "pool-relays"

	// cautionTime is for how long after a crash jobs are recorded before they are handed over.
	cautionTime = time.Minute
)

// A crashWatch finds out whether a relay with workers has stopped without shutting down. A job may have caused that.
// It is safe for concurrent use.
type crashWatch struct {
	ctx    context.Context
	state  inbox.State
	name   string                    // of a single server
	latest atomic.Pointer[time.Time] // when a crash was last found

	turn    chan struct{}   // held during calls of the State
	written string          // this server's key, or ""
	crashed map[string]bool // the keys of other relays that have been found gone
}

func (c *crashWatch) init(ctx context.Context, state inbox.State) {
	c.ctx = ctx
	c.state = state
	c.name = "single-" + strconv.FormatUint(rand.Uint64(), 16)
	c.turn = make(chan struct{}, 1)
	c.crashed = make(map[string]bool)
}

func (c *crashWatch) lock() (unlock func()) {
	c.turn <- struct{}{}
	return func() { <-c.turn }
}

func (c *crashWatch) isRecent(now time.Time) bool {
	latest := c.latest.Load()
	return latest != nil && now.Sub(*latest) < cautionTime
}

// check records that this server has workers, and looks for relays that are gone. member is nil for a single server.
func (c *crashWatch) check(member Member) error {
	defer c.lock()()
	own := c.name
	if member != nil {
		own = nodeName(member.ID())
	}
	if c.written != own {
		err := c.state.Put(c.ctx, relaysBucket, own, []byte{formatVersion})
		if err == nil {
			c.written = own
		} else if !errors.Is(err, inbox.ErrStorageFull) { // which must not keep a pool from making room
			return err
		}
	}
	others := make(map[string]bool)
	for item, err := range c.state.Range(c.ctx, relaysBucket, "") {
		if err != nil {
			return err
		}
		if item.Key != own && !c.crashed[item.Key] {
			others[item.Key] = true
		}
	}
	if member != nil && len(others) > 0 {
		nodes, err := member.Nodes()
		if err != nil {
			return err
		}
		for _, node := range nodes {
			delete(others, nodeName(node))
		}
	}
	if len(others) > 0 {
		maps.Copy(c.crashed, others)
		c.latest.Store(new(time.Now()))
	}
	return nil
}

func nodeName(id cluster.NodeID) string { return strconv.FormatInt(int64(id), 10) }

// sweep deletes the keys of the relays that are gone.
func (c *crashWatch) sweep() error {
	defer c.lock()()
	for key := range c.crashed {
		err := c.state.Delete(c.ctx, relaysBucket, key)
		if err != nil {
			return err
		}
		delete(c.crashed, key)
	}
	return nil
}

// stop is sweep for a server that shuts down, and includes its own key.
func (c *crashWatch) stop() error {
	unlock := c.lock()
	if c.written != "" {
		c.crashed[c.written] = true
		c.written = ""
	}
	unlock()
	return c.sweep()
}
