package inbox

import "context"

// This file has the optional interfaces of a Store that concern groups and space. The package comment
// lists the others. A relay finds all of them with As.

// A Rewriter is a Store that can replace the data of its entries. Without it, the members of a group cannot
// delete what they have posted.
type Rewriter interface {
	// PutAndReplace is Put with a result instead of a callback. If e is stored, and is not a repeat, the
	// same atomic step gives the Data and Flags of each replacement to the entry of e.To that has its Seq
	// and ID. All else about that entry stays, and a replacement that has no such entry is ignored. q
	// applies to the inbox as it was before. The method retains none of its arguments.
	//
	// An entry is replaced at most once: one whose Flags are not zero is left alone. The caller passes
	// replacements whose Flags are not zero, with different numbers, and with at most 32 KiB of Data each.
	PutAndReplace(ctx context.Context, e *Entry, q Quota, replacements []*Entry) Result
}

// A BackwardReader is a Store that can read an inbox from its end, which is how clients open a chat. Without it,
// a relay searches with several dozen calls of Entries for each page.
type BackwardReader interface {
	// PageBefore returns the last entries whose Seq is below before, oldest first, and reports whether there are
	// earlier ones. It skips what Entries skips, and its entries are like those of Entries. The page has at most
	// limit entries and maxBytes of Data, but at least one entry if there is any. Its cost should not depend on
	// the length of the inbox.
	PageBefore(ctx context.Context, to Address, before uint64, limit, maxBytes int) (page []*Entry, more bool, err error)
}

// A Meter is a Store that knows its size. A relay then lets the logs of groups take at most half of it, and
// shares that half out among network addresses. Without it, only each single log is limited, so that the groups
// of one stranger can fill the store.
type Meter interface {
	// RealmTotals is Totals for the recipients in one realm. A relay calls it about once a minute, and once a
	// second when room is short.
	RealmTotals(ctx context.Context, r Realm) (messages int, bytes int64, err error)

	// Capacity returns how many entries and bytes the store can hold, and how many bytes an entry takes in
	// addition to its Data. messages is math.MaxInt if only bytes are limited. It must not wait for I/O.
	Capacity() (messages int, bytes int64, overhead int)
}

// A Gauge is a Store or a State that knows how full it is. A relay then rations the last eighth of the
// room by network address. Without a Gauge, one stranger can fill the whole store.
type Gauge interface {
	// Fill returns the fraction of the capacity that is in use, and the fraction that a value of the given size
	// would add. It may return zeros while less than four fifths are in use. It is called for every message
	// that may have to be stored, and must not wait for I/O.
	Fill(size int) (used, added float64)
}

// As returns s as the optional interface T, if s has it. Unlike a type assertion, it also finds what a result
// of [Wrap] offers.
func As[T any](s Store) (optional T, ok bool) {
	w, isWrapper := s.(*wrapper)
	if !isWrapper {
		optional, ok = s.(T)
		return optional, ok
	}
	if _, ok := As[T](w.inner); !ok {
		return optional, false
	}
	optional, ok = any(extendedWrapper{w}).(T)
	return optional, ok
}
