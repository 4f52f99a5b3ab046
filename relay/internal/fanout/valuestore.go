package fanout

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/msg"
)

// In the State, the key of a retained value is its realm (one byte) followed by its topic, and the
// record is
//
//	version 1 | realm u8 | uvarint n | publisher n | id 16 | form | flags | data
const (
	valueBucket  = "retained"
	valueVersion = 1
)

const (
	concurrentWrites = 16 // a durable State commits them together
	writeRetryDelay  = 5 * time.Second
)

func (v *value) encode() []byte {
	b := append(make([]byte, 0, 32+len(v.from.Name)+len(v.data)), valueVersion, byte(v.from.Realm))
	b = binary.AppendUvarint(b, uint64(len(v.from.Name)))
	b = append(b, v.from.Name...)
	b = append(b, v.id[:]...)
	b = append(b, v.form, v.flags)
	return append(b, v.data...)
}

// decodeValue returns a value that refers to b.
func decodeValue(b []byte) (v *value, ok bool) {
	if len(b) < 2 || b[0] != valueVersion {
		return nil, false
	}
	v = &value{from: msg.Address{Realm: msg.Realm(b[1])}}
	n, k := binary.Uvarint(b[2:])
	if k <= 0 {
		return nil, false
	}
	if b = b[2+k:]; n > uint64(len(b)) || uint64(len(b))-n < uint64(len(v.id)+2) {
		return nil, false
	}
	v.from.Name, b = string(b[:n]), b[n:]
	b = b[copy(v.id[:], b):]
	v.form, v.flags, v.data = b[0], b[1], b[2:]
	return v, true
}

func valueKey(topic msg.Address) string { return string([]byte{byte(topic.Realm)}) + topic.Name }

// load sets the retained values that a State holds, as far as there is room.
func (t *Topics) load(state inbox.State) error {
	damaged, err := t.histories.load(state)
	if err != nil {
		return err
	}
	tooMany := 0
	defer func() {
		if damaged > 0 || tooMany > 0 {
			t.config.Log.Error("retained values: some were left out", "damaged", damaged, "over_the_limits", tooMany)
		}
	}()
	for item, err := range state.Range(t.config.Context, valueBucket, "") {
		if err != nil {
			return err
		}
		if v, ok := decodeValue(item.Value); !ok || item.Key == "" {
			damaged++
		} else if !t.retained.restore(t.spaces.get(msg.Realm(item.Key[0])), item.Key[1:], v) {
			tooMany++
		}
	}
	return nil
}

// A valueStore writes retained values to the State in the background, so that no publisher waits for
// it. Changes to one topic are coalesced. It is safe for concurrent use.
type valueStore struct {
	config    *TopicsConfig
	spaces    *spaces
	histories *histories

	mu      sync.Mutex
	dirty   map[msg.Address]struct{}
	writing bool        // the goroutine is running
	next    *writeRound // next is the round that will write the topics that are dirty now. It is nil if nobody waits for it.
}

// A writeRound is one attempt to write all dirty topics.
type writeRound struct {
	done chan struct{}
	err  error // set before done is closed
}

// finish reports the result of r, which may be nil.
func (r *writeRound) finish(err error) {
	if r != nil {
		r.err = err
		close(r.done)
	}
}

// Sync waits until the State has every change to a retained value that was made before the call.
func (t *Topics) Sync(ctx context.Context) error {
	s := t.retained.store
	if s == nil {
		return nil
	}
	s.mu.Lock()
	if s.writing && s.next == nil {
		s.next = &writeRound{done: make(chan struct{})}
	}
	round := s.next
	s.mu.Unlock()
	if round == nil {
		return nil
	}
	select {
	case <-round.done:
		return round.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// hasRoomFor reports whether a change to the topic can be remembered. It cannot if the State has
// accepted nothing for a long time.
func (s *valueStore) hasRoomFor(topic msg.Address) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.dirty[topic]
	return known || len(s.dirty) < s.config.RetainedValues
}

// markDirty has the current value of a topic written.
func (s *valueStore) markDirty(topic msg.Address) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirty == nil {
		s.dirty = make(map[msg.Address]struct{})
	}
	if _, known := s.dirty[topic]; !known {
		topic.Name = strings.Clone(topic.Name) // it may point into a read buffer
		s.dirty[topic] = struct{}{}
	}
	if !s.writing {
		s.writing = true
		s.config.Tasks.Go(s.run)
	}
}

func (s *valueStore) takeDirty() (map[msg.Address]struct{}, *writeRound) {
	s.mu.Lock()
	defer s.mu.Unlock()
	topics, round := s.dirty, s.next
	s.dirty, s.next, s.writing = nil, nil, len(topics) > 0
	return topics, round
}

// run writes until nothing is dirty. Failed writes are retried, but only once during shutdown.
func (s *valueStore) run() {
	for {
		topics, round := s.takeDirty()
		if len(topics) == 0 {
			round.finish(nil)
			return
		}
		lastAttempt := s.config.Tasks.IsClosed()
		failed, err := s.writeAll(topics)
		round.finish(err)
		if err == nil {
			continue
		}
		s.config.Log.Error("cannot write retained values to the state store", "failed", len(failed), "err", err)
		s.config.Failed("state: retained values not written")
		if lastAttempt {
			continue
		}
		for _, topic := range failed {
			s.markDirty(topic)
		}
		select {
		case <-time.After(writeRetryDelay):
		case <-s.config.Tasks.Closed():
		}
	}
}

// writeAll returns the topics that could not be written, with one of the errors.
func (s *valueStore) writeAll(topics map[msg.Address]struct{}) (failed []msg.Address, err error) {
	var mu sync.Mutex
	var writers sync.WaitGroup
	semaphore := make(chan struct{}, concurrentWrites)
	for topic := range topics {
		semaphore <- struct{}{}
		writers.Go(func() {
			if e := s.write(topic); e != nil {
				mu.Lock()
				failed, err = append(failed, topic), e
				mu.Unlock()
			}
			<-semaphore
		})
	}
	writers.Wait()
	return failed, err
}

// write stores the value of a topic, and then its history. The history is read first, so that the stored history
// never lists a publication whose value is not stored. Otherwise a resend of that publication would be dropped.
func (s *valueStore) write(topic msg.Address) error {
	history := s.histories.write(topic)
	if err := s.writeValue(topic); err != nil {
		return err
	}
	for _, w := range append(s.histories.takeEvicted(), history...) {
		var err error
		if w.Delete {
			err = s.config.State.Delete(s.config.Context, w.Bucket, w.Key)
		} else {
			err = s.config.State.Put(s.config.Context, w.Bucket, w.Key, w.Value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *valueStore) writeValue(topic msg.Address) error {
	key := valueKey(topic)
	v, ok := s.spaces.get(topic.Realm).values.Get(topic.Name)
	if !ok {
		return s.config.State.Delete(s.config.Context, valueBucket, key)
	}
	return s.config.State.Put(s.config.Context, valueBucket, key, v.encode())
}
