package subscription

import (
	"hash/maphash"
	"time"

	"github.com/sotto-relay/sotto/frame"
)

const (
	maxKnownValues = 1 << 17 // more than a relay retains by default

	// requestPause limits how often a replay is requested if a Feed's buffer is too small for the retained values of its filter.
	requestPause = 250 * time.Millisecond
)

var valueSeed = maphash.MakeSeed()

// knownValues tracks the retained values that a Feed has had since the relay last confirmed its subscription (spec
// native.md, "Retained values"). A replay does not say which subscription it is for, so each Feed takes the values
// that it has not had. It is guarded by Feed.mu.
type knownValues struct {
	request func() // asks the relay for a replay

	signatures map[uint64]uint64 // the hash of each value's signature, by the hash of its topic
	dropped    bool              // the buffer has dropped a value since the last request
	timer      *time.Timer       // timer belongs to the last request. It may be nil.
}

// describeValue returns the hashes of a publication's topic and signature. ok is false unless the publication sets or
// clears a retained value. signature is zero if the publication clears a value.
func describeValue(b *frame.Brep) (topic, signature uint64, ok bool) {
	if b.Flags&(frame.FlagRetain|frame.FlagRetains) == 0 {
		return 0, 0, false
	}
	p, err := frame.DecodePublication(b.Payload)
	if len(p.Content) > 0 {
		signature = maphash.Bytes(valueSeed, b.Signature[:])
	}
	return maphash.Bytes(valueSeed, p.Name), signature, err == nil
}

// admit records a publication. It returns false for the replay of a value that the Feed has had.
func (k *knownValues) admit(b *frame.Brep) bool {
	topic, signature, ok := describeValue(b)
	if !ok {
		return true
	}
	known, isKnown := k.signatures[topic]
	switch {
	case signature == 0:
		delete(k.signatures, topic)
	case known == signature:
		return b.Flags&frame.FlagRetain == 0
	case k.signatures == nil:
		k.signatures = map[uint64]uint64{topic: signature}
	case isKnown || len(k.signatures) < maxKnownValues:
		k.signatures[topic] = signature
	}
	return true
}

// drop records that the buffer has dropped a publication.
func (k *knownValues) drop(b *frame.Brep) {
	topic, signature, ok := describeValue(b)
	if ok && signature != 0 && k.signatures[topic] == signature {
		delete(k.signatures, topic)
		k.dropped = true
	}
}

// requestDropped schedules a replay if the buffer has dropped a retained value. It is called when the buffer has drained.
func (k *knownValues) requestDropped() {
	if !k.dropped {
		return
	}
	k.dropped = false
	if k.timer != nil {
		k.timer.Stop()
	}
	k.timer = time.AfterFunc(requestPause, k.request)
}

func (k *knownValues) reset() {
	if k.timer != nil {
		k.timer.Stop()
	}
	*k = knownValues{request: k.request}
}

// requestValues subscribes to a feed's filter again, which makes the relay replay its retained values.
func (s *Set) requestValues(f *Feed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.Err() == nil {
		_, _ = s.requests.Post(f.key.subscribeRequest(), s.onSubscribed(f)) // fails only if the client has ended
	}
}
