package fanout

import (
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/msg"
)

// In the State, the key of a topic's history is a hash of 8 bytes, and the record is
//
//	version 1 | { digest 8 }...
//
// with the oldest digest first. The history is kept apart from the value's record, because it outlives a cleared
// value.
const (
	historyBucket  = "retained-ids-v1"
	historyVersion = 1
	historyLength  = 16
)

// A history has the digests of the last publications that set or cleared the retained value of a topic.
//
// A history must not skip a publication. Otherwise a client's earlier resend could be applied while its later resend
// is dropped, and the topic would end with the earlier value.
type history struct{ digests []uint64 }

// histories recognizes a publication that a client resends because it has no receipt, even after the relay has
// restarted. It covers the topics that have changed most recently. It is safe for concurrent use.
type histories struct {
	config *TopicsConfig

	mu      sync.Mutex                        // no other lock is taken while it is held
	byKey   *ttlcache.Cache[uint64, *history] // nothing expires
	evicted []uint64                          // keys that must be deleted from the State
}

// reset forgets all histories.
func (hs *histories) reset() {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.byKey = ttlcache.New[uint64, *history](max(hs.config.RetainedValues, 1))
	hs.evicted = nil
	if hs.config.State != nil || hs.config.Shared {
		hs.byKey.OnRemove = func(key uint64, _ *history) { hs.evicted = append(hs.evicted, key) }
	}
}

func historyKey(topic msg.Address) uint64 {
	h := fnv.New64a()
	h.Write([]byte{byte(topic.Realm)})
	h.Write([]byte(topic.Name))
	return h.Sum64()
}

func encodeHistoryKey(key uint64) string { return string(binary.BigEndian.AppendUint64(nil, key)) }

// digestOf identifies a publication by its publisher, ID and content. It returns zero if m cannot be a resend.
func (hs *histories) digestOf(m *msg.Message) uint64 {
	if m.From.Realm != hs.config.Resending || m.ID == (msg.ID{}) {
		return 0
	}
	h := fnv.New64a()
	h.Write([]byte(m.From.Name))
	h.Write(m.ID[:])
	var checksum [4]byte
	binary.BigEndian.PutUint32(checksum[:], crc32.ChecksumIEEE(m.Data))
	h.Write(checksum[:])
	return h.Sum64()
}

func (hs *histories) has(topic msg.Address, digest uint64) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h, ok := hs.byKey.Get(historyKey(topic), time.Time{})
	return ok && slices.Contains(h.digests, digest)
}

// add appends a digest to the history with the given key, unless the digest is zero.
func (hs *histories) add(key, digest uint64) {
	if digest == 0 {
		return
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h, ok := hs.byKey.Use(key, time.Time{})
	if !ok {
		h = new(history)
		hs.byKey.Put(key, h, time.Time{})
	}
	if len(h.digests) == historyLength {
		h.digests = slices.Delete(h.digests, 0, 1)
	}
	h.digests = append(h.digests, digest)
}

// write returns the write that stores the history of a topic, or none if the topic has no history.
func (hs *histories) write(topic msg.Address) []cluster.Write {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	key := historyKey(topic)
	h, ok := hs.byKey.Get(key, time.Time{})
	if !ok {
		return nil
	}
	return []cluster.Write{{Bucket: historyBucket, Key: encodeHistoryKey(key), Value: encodeHistory(h.digests), Lazy: true}}
}

// takeEvicted returns the writes that delete the evicted histories. If the writes fail, the next load evicts the same
// number of histories again.
func (hs *histories) takeEvicted() (writes []cluster.Write) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for _, key := range hs.evicted {
		if !hs.byKey.Has(key, time.Time{}) {
			writes = append(writes, cluster.Write{Bucket: historyBucket, Key: encodeHistoryKey(key), Delete: true, Lazy: true})
		}
	}
	hs.evicted = nil
	return writes
}

// load replaces the histories with those of a State, and returns the number of damaged records.
func (hs *histories) load(state inbox.State) (damaged int, err error) {
	hs.reset()
	for item, err := range state.Range(hs.config.Context, historyBucket, "") {
		if err != nil {
			return damaged, err
		}
		digests, ok := decodeHistory(item.Value)
		if !ok || len(item.Key) != 8 {
			damaged++
			continue
		}
		for _, digest := range digests {
			hs.add(binary.BigEndian.Uint64([]byte(item.Key)), digest)
		}
	}
	return damaged, nil
}

func encodeHistory(digests []uint64) []byte {
	b := append(make([]byte, 0, 1+8*len(digests)), historyVersion)
	for _, digest := range digests {
		b = binary.BigEndian.AppendUint64(b, digest)
	}
	return b
}

func decodeHistory(b []byte) (digests []uint64, ok bool) {
	if len(b)%8 != 1 || b[0] != historyVersion {
		return nil, false
	}
	for field := range slices.Chunk(b[1:], 8) {
		digests = append(digests, binary.BigEndian.Uint64(field))
	}
	return digests, true
}
