// Package faulty has stores that keep their data in memory, and fail when an [Injector] says so. A method that they only
// inherit is never seen by the Injector, which internal/test/sweep reports.
package faulty

import (
	"errors"
	"iter"
	"time"
)

// ErrInjected is the error of every failure.
var ErrInjected = errors.New("injected failure")

// A Mode is a way in which a call fails.
type Mode string

const (
	Works       Mode = ""
	Once        Mode = "once"   // it has no effect
	AfterEffect Mode = "effect" // it takes effect, or a loop yields its first item, and then it reports an error
	Late        Mode = "late"   // a put reports its failure after Lateness, when later ones have succeeded
)

// Lateness is the delay of the mode Late.
const Lateness = time.Millisecond

// A Site is a kind of call.
type Site struct {
	Owner  string // "relay", or the name of a person
	Method string // such as "Store.Put"
	Detail string // the bucket or the realm, if any
}

// An Injector decides which calls fail. It must be safe for concurrent use.
type Injector interface {
	// Enter returns how a call fails: Once, not at all, or in one of the special modes that it supports.
	Enter(s Site, special ...Mode) Mode
}

// fails is for a call that has no effect.
func fails(in Injector, s Site) bool { return in.Enter(s) != Works }

// write is for a call that has an effect.
func write(in Injector, s Site, effect func() error) error {
	switch in.Enter(s, AfterEffect) {
	case Works:
		return effect()
	case AfterEffect:
		_ = effect()
	}
	return ErrInjected
}

// loop is for a call that yields items.
func loop[T any](in Injector, s Site, items iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var special []Mode
		for range items { // an empty loop can fail only at its start
			special = []Mode{AfterEffect}
			break
		}
		switch in.Enter(s, special...) {
		case Works:
			items(yield)
			return
		case AfterEffect:
			for item, err := range items {
				if !yield(item, err) {
					return
				}
				break
			}
		}
		var none T
		yield(none, ErrInjected)
	}
}
