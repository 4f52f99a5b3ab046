package groups

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// filter returns a new list with the values for which keep is true.
func filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, v := range list {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}

// without returns a new list that has none of the unwanted values.
func without[T comparable](list, unwanted []T) []T {
	set := setOf(unwanted)
	return filter(list, func(v T) bool { return !set[v] })
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, v := range list {
		set[v] = true
	}
	return set
}

// last returns the last n values of a list.
func last[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }

func keysOf(members []roster.Member) []crypto.PublicKey {
	keys := make([]crypto.PublicKey, len(members))
	for i, m := range members {
		keys[i] = m.Key
	}
	return keys
}

// earliest returns the earliest of the times that are not zero, or zero.
func earliest(times ...int64) (first int64) {
	for _, t := range times {
		if first == 0 || t != 0 && t < first {
			first = t
		}
	}
	return first
}
