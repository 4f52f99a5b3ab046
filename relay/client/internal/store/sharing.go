package store

import (
	"errors"
	"math/rand/v2"
	"strings"
	"time"
)

// This file has what a store for several processes, such as package state, must know about the buckets.

// IsPerProcess reports whether each process needs its own variant of a bucket, because a client sends what it finds there.
func IsPerProcess(bucket string) bool {
	return strings.HasPrefix(bucket, OutboxBucket) || strings.HasPrefix(bucket, AppendsBucket)
}

// HoldsCardKeys reports whether the values of a bucket must never be replaced, and must leave the disk when they are deleted.
func HoldsCardKeys(bucket string) bool { return strings.HasPrefix(bucket, CardsBucket) }

// ErrCardExists is what such a store returns instead of replacing a card.
var ErrCardExists = errors.New("another process has stored a card with the same serial")

// startNumber returns the number above which a client numbers its new records, given the highest one in use.
// It is based on the time, so that the records of different processes can be merged under their own keys,
// and each one's stay together. The random part is for coarse clocks.
func startNumber(highest uint64) uint64 {
	now := max(time.Now().UnixNano(), 0)
	return max(highest, uint64(now)+rand.Uint64N(uint64(time.Millisecond)))
}
