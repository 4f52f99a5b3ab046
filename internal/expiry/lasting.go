package expiry

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

const day = 24 * time.Hour

// The default lifetimes (spec inbox.md, "Lifetimes").
const (
	Lasting = 100 * 365 * day // of sealed letters, logs and files in a durable store

	// These lifetimes apply to stores in memory. Releases up to 0536fc56 used them for everything that they stored.
	BriefLetters = 7 * day
	BriefLogs    = 90 * day
	BriefFiles   = 90 * day
)

// These constants repeat definitions from packages relay and frame, because the stores and the core do not import those packages.
const (
	LetterRealm inbox.Realm = 1
	LogRealm    inbox.Realm = 6

	TypeOffset = 2 // of a frame's type in a letter
	sealedType = 0x1C
)

// IsSealedLetter reports whether a message is a sealed letter. data need only include the bytes up to the frame's type.
func IsSealedLetter(to inbox.Address, data []byte) bool {
	return to.Realm == LetterRealm && len(data) > TypeOffset && data[TypeOffset] == sealedType
}

// IsBriefLetter reports whether an entry is a letter that was stored for BriefLetters. A letter with a deadline never
// matches, since its lifetime in minutes is a power of two.
func IsBriefLetter(to inbox.Address, stored, expires time.Time) bool {
	return to.Realm == LetterRealm && expires.Sub(stored).Round(time.Second) == BriefLetters
}

// An Extender is a Store that earlier releases may have written to.
type Extender interface {
	// Extend sets the expiry of entries to Lasting from now, if they expire before the given time or have already
	// expired. If letters is true, it extends the letters that are both sealed and brief. If logs is true, it extends
	// all entries of LogRealm. It may also extend entries that expire later.
	//
	// Extend works in small steps, and leaves the store idle for half of the time. If it is interrupted, a later call
	// continues the work.
	Extend(ctx context.Context, letters, logs bool, before time.Time) error
}
