package grouptopics

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// Limits of a valueKeeper (spec groups.md, "Publications").
const (
	maxKeptTopics = 64
	maxKeptBytes  = 64 << 10 // maxKeptBytes limits the size of one value.
	keeperBuffer  = 256      // publications
	restorePause  = time.Second
)

// A valueKeeper restores the values that the client has retained for a group under clear names, when
// somebody who is not a member may have replaced them at the relay. It is safe for concurrent use.
type valueKeeper struct {
	life      context.Context
	table     *groupdriver.Table
	subs      *subscription.Set
	naming    groupdriver.Lock // see Topics
	publisher Publisher

	mu       sync.Mutex
	values   map[string]*keptValue // values is keyed by topic.
	watching sync.WaitGroup
}

// A keptValue is the latest value that the client has retained in a topic.
type keptValue struct {
	group  groupdriver.Name
	sealed []byte
	stop   context.CancelFunc // ends its watch
}

// record notes a value that is about to be retained. Empty data clears the topic. The caller holds
// naming.
func (k *valueKeeper) record(n groupdriver.Name, topic string, sealed []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, keep := k.values[topic], len(sealed) > 0 && len(sealed) <= maxKeptBytes
	if v != nil && keep && v.group == n {
		v.sealed = sealed
		return
	}
	if v != nil {
		v.stop()
		delete(k.values, topic)
	}
	if !keep || len(k.values) >= maxKeptTopics || k.life.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(k.life)
	v = &keptValue{n, sealed, stop}
	k.values[topic] = v
	k.watching.Go(func() {
		if k.awaitRemoval(ctx, n) {
			k.watch(ctx, topic, v)
		}
		stop()
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.values[topic] == v {
			delete(k.values, topic)
		}
	})
}

// awaitRemoval waits until a group has had a removal, and the client knows who is left. It returns false
// if ctx or the membership ends first.
func (k *valueKeeper) awaitRemoval(ctx context.Context, n groupdriver.Name) bool {
	for {
		s, changed := k.table.Watch(n)
		if s.HasEnded() || s.Epoch() > 1 && s.KnowsMembers(k.table.Self) {
			return !s.HasEnded()
		}
		if chans.Await(ctx, changed) != nil {
			return false
		}
	}
}

// watch follows a topic until ctx or the membership ends, or the relay has no room for the subscription.
func (k *valueKeeper) watch(ctx context.Context, topic string, v *keptValue) {
	feed, err := k.subs.SubscribeSpare(ctx, topicKey(topic), keeperBuffer)
	if err != nil {
		return
	}
	defer k.subs.Unsubscribe(feed, context.Canceled)
	var ours []byte   // the client's value, if it is the last that a member has published
	var due time.Time // due is when to restore that value, or zero.
	for {
		p, err := nextBefore(ctx, feed, due)
		s := k.table.Get(v.group)
		switch {
		case s.HasEnded():
			return
		case errors.Is(err, context.DeadlineExceeded):
			k.restore(ctx, topic, v, ours)
			due = time.Time{}
		case err != nil:
			return
		case p.Gap:
		case !s.Admits(k.table.Self, p.From, nil):
			if ours != nil && due.IsZero() {
				due = time.Now().Add(restorePause)
			}
		case p.From != k.table.Self:
			ours, due = nil, time.Time{}
		case k.isLatest(v, p.Data):
			ours, due = p.Data, time.Time{}
		}
	}
}

// nextBefore returns a feed's next valid publication. A zero deadline is none.
func nextBefore(ctx context.Context, feed *subscription.Feed, deadline time.Time) (*subscription.Publication, error) {
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	return feed.Next(ctx, func(crypto.PublicKey, error) {})
}

func (k *valueKeeper) isLatest(v *keptValue, sealed []byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return bytes.Equal(v.sealed, sealed)
}

// restore retains a value again, unless the client has replaced it.
func (k *valueKeeper) restore(ctx context.Context, topic string, v *keptValue, sealed []byte) {
	unlock, err := k.naming.Acquire(ctx)
	if err != nil {
		return
	}
	defer unlock()
	if k.isLatest(v, sealed) {
		_ = k.publisher.Retain(ctx, topic, sealed)
	}
}

// wait waits for the goroutines, after the client has ended.
func (k *valueKeeper) wait() {
	k.mu.Lock() // so that record has either started its goroutine or will see the end
	defer k.watching.Wait()
	k.mu.Unlock()
}
