package inbox

import (
	"errors"
	"sync/atomic"
)

// A Turn records what became of a put, so that a later one can name it as its predecessor in [Entry].After. The zero
// value is undecided. Its methods are safe for concurrent use, and may be called on nil, which stands for no put.
//
// Support is optional for a Store. One that has it decides the puts for a recipient in order. It refuses an entry with
// ErrOutOfTurn unless After.Passed is true, even if the entry is a repeat, and calls Turn.Decide before it decides the
// next put. A predecessor that is still undecided then has never reached the store, because a wrapper has failed it.
type Turn uint32

const (
	turnPassed = iota + 1
	turnFailed
)

// Decide records the error of the put. A later call overrides it, since a commit can fail and a put can be repeated.
// ErrExpired counts as success, because nobody sends such an entry again.
func (t *Turn) Decide(err error) {
	if t == nil {
		return
	}
	state := uint32(turnFailed)
	if err == nil || errors.Is(err, ErrExpired) {
		state = turnPassed
	}
	atomic.StoreUint32((*uint32)(t), state)
}

// Passed reports whether the next put may be stored. It is true for nil.
func (t *Turn) Passed() bool { return t == nil || atomic.LoadUint32((*uint32)(t)) == turnPassed }

// Failed reports whether the put has been decided, and has not passed.
func (t *Turn) Failed() bool { return t != nil && atomic.LoadUint32((*uint32)(t)) == turnFailed }
