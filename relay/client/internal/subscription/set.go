// Package subscription holds the state that a relay forgets when a session ends, and restores it in
// the next: subscriptions, rooms, watched keys, visibility and searches for a match. It buffers what
// arrives for them, and reaches the relay only through a request.Table.
//
// After a reconnect, the gap is reported when the relay has confirmed the subscription again, not when
// the connection broke. An application that then fetches what it has missed misses nothing in between.
package subscription

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// A Set is the subscription state of one client. It is safe for concurrent use.
type Set struct {
	requests *request.Table
	count    counters

	visible            atomic.Bool
	changingVisibility chan struct{} // a lock for SetVisible

	mu       sync.Mutex // requests are posted under it, so that the relay sees changes in order
	feeds    map[Key][]*Feed
	leaving  map[Key][]*Feed    // renamed feeds by their old key, until the relay confirms the new one
	former   map[Key][]*Feed    // feeds by their Opener's former names, as far as the relay allows
	searches map[string]*search // searches is keyed by game.
	crowded  bool               // there have been former names or spare feeds
	pace     pace
	closed   error
}

type counters struct{ queued, missed atomic.Uint64 }

// NewSet returns an empty Set.
func NewSet(requests *request.Table, visible bool) *Set {
	s := &Set{
		requests: requests, changingVisibility: make(chan struct{}, 1),
		feeds: make(map[Key][]*Feed), leaving: make(map[Key][]*Feed), former: make(map[Key][]*Feed),
		searches: make(map[string]*search),
	}
	s.visible.Store(visible)
	return s
}

// Stats returns how many publications were buffered, and how many of them were lost to overflow.
func (s *Set) Stats() (queued, missed uint64) { return s.count.queued.Load(), s.count.missed.Load() }

// A Size counts the keys and searches in a Set.
type Size struct{ Keys, Leaving, Searches int }

// Size returns the current counts.
func (s *Set) Size() Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Size{len(s.feeds), len(s.leaving), len(s.searches)}
}

// Connect connects the request table, and requests the whole state again. The channel is closed
// when the relay has answered for everything but watches.
func (s *Set) Connect() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Connect()
	clear(s.leaving)
	s.pace = pace{}
	restored := make(chan struct{})
	remaining := new(atomic.Int64)
	remaining.Store(1)
	countDown := func() {
		if remaining.Add(-1) == 0 {
			close(restored)
		}
	}
	restore := func(body []byte, done request.Callback) {
		remaining.Add(1)
		_, err := s.requests.Post(body, func(r *frame.Response, err error) {
			done(r, err)
			countDown()
		})
		if err != nil { // the client has ended
			countDown()
		}
	}
	if s.visible.Load() {
		restore(visibilityRequest(true), func(*frame.Response, error) {})
	}
	for k, feeds := range s.feeds {
		if k.Kind != Watch {
			restore(k.subscribeRequest(), s.onSubscribed(slices.Clone(feeds)...))
		}
	}
	for _, q := range s.searches {
		restore(q.request(), s.onSearched(q))
	}
	for k, feeds := range s.feeds {
		if k.Kind == Watch { // there may be many, and no message has to wait for them
			_, _ = s.requests.Post(k.subscribeRequest(), s.onSubscribed(slices.Clone(feeds)...))
		}
	}
	for k := range s.former {
		_, _ = s.requests.Post(k.subscribeRequest(), nil)
	}
	countDown()
	return restored
}

// Disconnect disconnects the request table, and pauses all feeds and searches.
func (s *Set) Disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Disconnect()
	for _, feeds := range s.feeds {
		for _, f := range feeds {
			f.pause()
		}
	}
	for _, q := range s.searches {
		q.waiting = false
	}
}

// SetVisible changes the visibility and waits for the relay. After an error, the client is
// invisible from its next connection on.
func (s *Set) SetVisible(ctx context.Context, visible bool) error {
	select {
	case s.changingVisibility <- struct{}{}: // so that the relay sees the calls in the same order
		defer func() { <-s.changingVisibility }()
	case <-ctx.Done():
		s.visible.Store(false)
		return ctx.Err()
	}
	s.visible.Store(visible)
	_, err := s.requests.Do(ctx, visibilityRequest(visible))
	if err != nil {
		s.visible.Store(false)
	}
	return err
}

func visibilityRequest(visible bool) []byte {
	return fmt.Appendf(nil, `{"t":"set_visible","visible":%t}`, visible)
}

// Subscribe returns a Feed once the relay has confirmed it. The Feed buffers up to maxQueued
// publications. opener may be nil.
func (s *Set) Subscribe(ctx context.Context, key Key, maxQueued int, opener Opener) (*Feed, error) {
	return s.subscribe(ctx, newFeed(key, maxQueued, opener, &s.count))
}

// SubscribeSpare is Subscribe for a Feed that the client needs for itself. It is not counted in Stats, and
// ends when the relay refuses another subscription.
func (s *Set) SubscribeSpare(ctx context.Context, key Key, maxQueued int) (*Feed, error) {
	f := newFeed(key, maxQueued, nil, new(counters))
	f.spare = true
	return s.subscribe(ctx, f)
}

func (s *Set) subscribe(ctx context.Context, f *Feed) (*Feed, error) {
	if _, err := f.currentKey(); err != nil {
		return nil, err
	}
	f.values.request = func() { s.requestValues(f) }
	release, err := s.requests.Reserve(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	if err := s.add(f); err != nil {
		return nil, err
	}
	select {
	case <-f.settled:
		return f, f.refusal()
	case <-ctx.Done():
		s.Unsubscribe(f, ctx.Err())
		return nil, ctx.Err()
	}
}

func (s *Set) add(f *Feed) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed != nil {
		return s.closed
	}
	var err error
	if f.key, err = f.currentKey(); err != nil { // This runs under mu, so that Rename sees the feed or the feed sees the new name.
		return err
	}
	s.followFormerNames(f) // first, so that the confirmation covers them; makeRoom gives them up if necessary
	if f.call, err = s.requests.Post(f.key.subscribeRequest(), s.onSubscribed(f)); err != nil {
		s.setFormer(f, nil)
		return err
	}
	f.alone, s.crowded = s.feeds[f.key] == nil, s.crowded || f.spare
	s.feeds[f.key] = append(s.feeds[f.key], f)
	return nil
}

// followFormerNames subscribes a feed to those of its Opener. The caller holds mu.
func (s *Set) followFormerNames(f *Feed) {
	if f.opener != nil {
		s.setFormer(f, f.opener.FormerNames(f.requested))
	}
}

// setFormer replaces the former names of a feed. The caller holds mu.
func (s *Set) setFormer(f *Feed, keys []Key) {
	for _, k := range f.former {
		if !slices.Contains(keys, k) && remove(s.former, k, f) && s.former[k] == nil && s.feeds[k] == nil {
			_, _ = s.requests.Post(k.unsubscribeRequest(), nil)
		}
	}
	for _, k := range keys {
		if !slices.Contains(f.former, k) {
			s.former[k], s.crowded = append(s.former[k], f), true
			_, _ = s.requests.Post(k.subscribeRequest(), nil)
		}
	}
	f.former = keys
}

// makeRoom gives up the former names and spare feeds, which count against the relay's limit, and
// subscribes refused feeds again. It reports whether that request was made.
func (s *Set) makeRoom(refused []*Feed, refusal error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := refused[0].key
	if !s.crowded || key.Kind != Topic || !slices.ContainsFunc(refused, func(f *Feed) bool { return !f.spare }) {
		return false
	}
	for _, f := range slices.Concat(slices.Collect(maps.Values(s.feeds))...) {
		if s.setFormer(f, nil); f.spare {
			s.unsubscribe(f, refusal)
		}
	}
	if s.feeds[key] == nil {
		return false
	}
	_, err := s.requests.Post(key.subscribeRequest(), s.startOrEnd(refused))
	return err == nil
}

// onSubscribed is startOrEnd for a first attempt, which may be repeated.
func (s *Set) onSubscribed(feeds ...*Feed) request.Callback {
	return func(r *frame.Response, err error) {
		if err == nil || s.requests.Retry.Covers(err) || !s.makeRoom(feeds, err) {
			s.startOrEnd(feeds)(r, err)
		}
	}
}

// startOrEnd returns the callback that starts feeds with one key, or ends them if the relay refuses for good.
func (s *Set) startOrEnd(feeds []*Feed) request.Callback {
	return func(r *frame.Response, err error) {
		for _, f := range feeds {
			if s.restoreLater(f, err) {
				continue
			}
			if err != nil {
				s.mu.Lock()
				s.setFormer(f, nil)
				remove(s.feeds, f.key, f)
				s.mu.Unlock()
				f.end(err, false)
				continue
			}
			if f.requested.Kind == Watch {
				f.present.applyPresence(f.requested.Name, r)
			}
			f.start(r.Int("members"))
		}
	}
}

// Rename applies changes of the Openers: it moves feeds to their new names, ends those whose Opener has
// ended, and lets the others try the publications again that were late.
func (s *Set) Rename() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var sealed []*Feed
	for _, feeds := range s.feeds {
		for _, f := range feeds {
			if f.opener != nil {
				sealed = append(sealed, f)
			}
		}
	}
	for _, f := range sealed {
		if err := f.opener.Err(); err != nil {
			s.unsubscribe(f, err)
		} else if to, err := f.currentKey(); err == nil && to != f.key {
			s.move(f, to)
		}
		chans.Signal(f.more)
	}
	for _, f := range sealed { // Former names come after all current ones, in case the relay allows no more.
		if f.Err() == nil {
			s.followFormerNames(f)
		}
	}
}

// Wake makes the readers of all feeds look again whether their Opener is paused.
func (s *Set) Wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, feeds := range s.feeds {
		for _, f := range feeds {
			chans.Signal(f.more)
		}
	}
}

// move continues a feed under another key, after a gap. It unsubscribes first, in case the relay
// allows no more subscriptions. Publications that are in transit under the old key still arrive.
// The caller holds mu.
func (s *Set) move(f *Feed, to Key) {
	from := f.key
	remove(s.feeds, from, f)
	if s.feeds[from] == nil {
		_, _ = s.requests.Post(from.unsubscribeRequest(), nil)
	}
	f.key, f.call = to, nil
	s.feeds[to] = append(s.feeds[to], f)
	s.leaving[from] = append(s.leaving[from], f)
	_, _ = s.requests.Post(to.subscribeRequest(), func(r *frame.Response, err error) {
		s.mu.Lock()
		remove(s.leaving, from, f)
		s.mu.Unlock()
		f.pause()
		s.onSubscribed(f)(r, err)
	})
}

// Unsubscribe ends a Feed with err and discards its buffer. If its request is still queued, it is
// withdrawn instead of being followed by an unsubscription, so that requests do not pile up.
func (s *Set) Unsubscribe(f *Feed, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsubscribe(f, err)
}

func (s *Set) unsubscribe(f *Feed, err error) {
	f.end(err, true)
	s.setFormer(f, nil)
	if remove(s.feeds, f.key, f) && !(s.requests.Withdraw(f.call) && f.alone) && s.feeds[f.key] == nil {
		_, _ = s.requests.Post(f.key.unsubscribeRequest(), nil)
	}
}

// remove removes f from feeds[k], and reports whether it was there.
func remove(feeds map[Key][]*Feed, k Key, f *Feed) bool {
	i := slices.Index(feeds[k], f)
	if i < 0 {
		return false
	}
	if rest := slices.Delete(feeds[k], i, i+1); len(rest) > 0 {
		feeds[k] = rest
	} else {
		delete(feeds, k)
	}
	return true
}

// Deliver passes a publication to the feeds that match it.
func (s *Set) Deliver(b *frame.Brep) {
	p, err := frame.DecodePublication(b.Payload)
	if err != nil {
		return
	}
	name := string(p.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checkPace()
	if b.Type == frame.TypeRoomMessage {
		for _, f := range s.feeds[Key{Room, name}] {
			f.push(b)
		}
		return
	}
	for _, all := range []map[Key][]*Feed{s.feeds, s.leaving} {
		for k, feeds := range all {
			if k.Kind != Topic || !pubsub.Match(k.Name, name) {
				continue
			}
			for _, f := range feeds {
				f.push(b)
			}
		}
	}
	if len(p.Content) == 0 || b.Flags&frame.FlagRetain != 0 { // the values under former names are outdated
		return
	}
	for k, feeds := range s.former {
		for _, f := range feeds {
			if pubsub.Match(k.Name, name) && !slices.Contains(s.leaving[k], f) {
				f.push(b)
			}
		}
	}
}

// Notify handles a RESPONSE that answers no request.
func (s *Set) Notify(r *frame.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r.Type {
	case "gap":
		s.reportGap(r.Text("topic"))
	case "room_gap":
		for _, f := range s.feeds[Key{Room, r.Text("room")}] {
			f.gap()
		}
	case "presence":
		for _, f := range s.feeds[Key{Watch, r.Text("key")}] {
			f.present.applyPresence(f.requested.Name, r)
		}
	case "roster":
		var roster frame.Roster
		if json.Unmarshal(r.Payload, &roster) == nil {
			for _, f := range s.feeds[Key{Room, roster.Room}] {
				f.applyRoster(&roster)
			}
		}
	case "matched":
		if q := s.searches[r.Text("game")]; q != nil && q.waiting {
			s.found(q, r)
		}
	}
}

// Close ends all current and later feeds and searches with err.
func (s *Set) Close(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = err
	for _, feeds := range s.feeds {
		for _, f := range feeds {
			f.end(err, false)
		}
	}
	for _, q := range s.searches {
		s.finish(q, err)
	}
	clear(s.feeds)
	clear(s.former)
	clear(s.leaving)
}
