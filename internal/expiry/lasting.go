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

	// These apply in memory, and releases up to 0536fc56 have stored everything with them.
	BriefLetters = 7 * day
	BriefLogs    = 90 * day
	BriefFiles   = 90 * day
)

// These repeat what packages relay and frame define, which the stores and the core do not import.
const (
	LetterRealm inbox.Realm = 1
	LogRealm    inbox.Realm = 6

	TypeOffset = 2 // of a frame's type in a letter
	sealedType = 0x1C
)

// IsSealedLetter reports whether a message is a sealed letter. It needs data only up to its type.
func IsSealedLetter(to inbox.Address, data []byte) bool {
	return to.Realm == LetterRealm && len(data) > TypeOffset && data[TypeOffset] == sealedType
}

// IsBriefLetter reports whether an entry is a letter that was stored for BriefLetters. One with a deadline never is,
// since its lifetime is a power of two in minutes.
func IsBriefLetter(to inbox.Address, stored, expires time.Time) bool {
	return to.Realm == LetterRealm && expires.Sub(stored).Round(time.Second) == BriefLetters
}

// An Extender is a Store that earlier releases may have written to.
type Extender interface {
	// Extend makes entries that expire before a time, or have expired, last for Lasting from now. With letters, it does so
	// for those that are both sealed and brief, and with logs for all of LogRealm. It may extend later ones too. It works
	// in small steps, and leaves the store idle for half of the time. A later call continues one that was interrupted.
	Extend(ctx context.Context, letters, logs bool, before time.Time) error
}
