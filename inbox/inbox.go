// Package inbox stores messages for recipients who are offline.
//
// A [Store] has an ordered inbox for each [Address]. It knows the recipient, sender, id and times
// of each [Entry], and treats the message itself as opaque bytes. It does not deliver, encrypt
// or authenticate messages, and does not notify readers. A [State] is a key-value store for a
// relay's other data. [NewMemory] and [NewMemoryState] keep both in memory, and package inbox/disk
// keeps them on disk. Both interfaces are safe for concurrent use.
//
// # Putting, reading and deleting
//
// Put returns at once, and reports its result to a callback. Reading does not remove an entry,
// so delete each entry after you have handled it:
//
//	store := inbox.NewMemory(nil)
//	ann := inbox.Address{Name: "ann"}
//
//	entry := &inbox.Entry{To: ann, Data: []byte("hello"), Stored: time.Now()}
//	stored := make(chan inbox.Result, 1)
//	store.Put(ctx, entry, inbox.Quota{}, func(r inbox.Result) { stored <- r })
//	if result := <-stored; result.Err != nil {
//		return result.Err
//	}
//
//	for entry, err := range store.Entries(ctx, ann, 0) {
//		if err != nil {
//			return err
//		}
//		fmt.Printf("%s\n", entry.Data)
//		if _, err := store.Delete(ctx, ann, entry.Seq); err != nil {
//			return err
//		}
//	}
//
// An expired entry is no longer returned, but takes up room until it is removed. A relay calls
// Purge regularly for that. A program that uses a store without a relay must call Purge itself.
//
// # Writing a store
//
// To observe or encrypt the contents of an existing store, use [Wrap]. A new store must keep the
// contract in the comments of Store and State, which package inbox/inboxtest checks. [Index] can
// do its bookkeeping.
//
// A relay uses [As] to find a store's optional interfaces: [BackwardReader], [DurabilityReporter],
// [Gauge], [Inspector], [Lister], [Meter] and [Rewriter]. A State may be a Gauge or a
// [SharedState]. The relay also looks for these methods, which have no exported interface:
//
//	DoubtsClock     reports that the clock may be wrong; the relay then erases nothing that has expired
//	Newest          reads the last entry of a group's log, even if it has expired
//	Page            reads a page of a log in one pass
//	PutReplacement  stores a group's roster even if the store is full
//	Logs            returns the number of logs and its limit
//	Extend          extends the lifetimes of entries that earlier releases have stored
//
// See docs/spec/inbox.md, "Optional abilities", for their signatures, and for what a relay does
// without each of them.
package inbox

import (
	"context"
	"errors"
	"iter"
	"time"
)

// A Realm is a namespace for addresses, so that "alice" in one dialect is unrelated to
// "alice" in another. The program that combines dialects assigns the numbers. They are
// stored, so they must not change.
type Realm uint8

// An Address names a sender or a recipient within a realm. It is comparable.
type Address struct {
	Realm Realm
	Name  string // any bytes, such as a 32-byte key or UTF-8; may be empty
}

// An ID is the id of a message. The zero ID stands for none.
type ID [16]byte

// An Entry is a message in an inbox.
type Entry struct {
	To, From Address
	ID       ID     // zero if there is none; such entries are not deduplicated
	Form     uint8  // the encoding of Data, defined by the dialect
	Flags    uint8  // defined by the dialect
	Data     []byte // the encoded message, opaque

	// A store may round times: they may come back up to a millisecond earlier or a microsecond later. They are
	// after 1970. An Expires after the year 2200, which Time.UnixNano may not represent, may come back as any
	// other time after that year.
	Stored  time.Time // when the relay accepted it
	Expires time.Time // not returned from this time on; zero means never

	// Seq is the sequence number, assigned by the store and ignored by Put. It is at least 1,
	// increases with each entry of a recipient, possibly with gaps, and is never reused while
	// the store is open. An entry never becomes visible after one of its recipient with a higher Seq.
	Seq uint64

	// Turn stands for this put. After stands for an earlier put to the same recipient, which this put must
	// not overtake. Either may be nil. They are not stored, and a store may ignore them; see [Turn].
	Turn, After *Turn
}

// A Quota limits the contents of one recipient's inbox. A zero field means no limit.
// Expired entries do not count, and leased ones do. The limits of senders apply to the inboxes as they are before
// DropOldest evicts anything.
type Quota struct {
	Messages  int   // entries
	Bytes     int64 // sum of len(Data)
	PerSender int   // entries from one sender; DropOldest does not apply

	// SenderTotal limits the entries from one sender across all recipients. Only entries that
	// were put with a SenderTotal count. DropOldest does not apply.
	SenderTotal int

	// DropOldest makes Put evict the oldest entries, even leased ones, instead of refusing an
	// entry that would exceed Messages or Bytes. An entry that is itself larger than Bytes is
	// still refused, and evicts nothing.
	DropOldest bool

	// SenderBytes limits the sum of len(Data) from one sender. It does not apply to a sender
	// that has no entry in the inbox, so one message of any size fits. DropOldest does not
	// apply. Support is optional for a Store; those built on [Index] have it.
	SenderBytes int64
}

// A Result is the answer to a Put.
type Result struct {
	// Seq is the entry's number, or for a repeat that of the entry still stored.
	Seq uint64
	// Repeat reports that nothing was stored because there already is an unexpired entry with
	// the same recipient, sender and non-zero ID. A repeat is reported whatever the quota is, and evicts
	// nothing: a relay looks up an ID by putting an entry that cannot fit.
	Repeat bool
	// Dropped are the entries that made room (Quota.DropOldest), oldest first.
	// Their Data is nil.
	Dropped []*Entry
	// Expired lists the expired entries that Put removed, even if it refused the new one. It may remove those
	// of the same recipient only, and need not remove any. Their Data is nil. Purge will not report them.
	Expired []*Entry
	// Err is nil if the entry is stored (durably, in a persistent store). Otherwise it is or
	// wraps ErrInboxFull, ErrSenderQuota, ErrStorageFull, ErrExpired, ErrOutOfTurn, ErrClosed, the context's
	// error, or an error of the implementation. If there are several reasons to refuse an entry, it may be any
	// of them. A refused entry evicts nothing.
	Err error
	// Previous is optional. Unless it is zero, it is the Seq of an earlier entry of the same recipient, and the store has
	// none between that and the new one. A relay can then pass an entry of a log to its readers without reading it back.
	Previous uint64
}

// Reasons for which Put refuses an entry. Compare with [errors.Is].
var (
	ErrInboxFull   = errors.New("inbox full")               // the recipient's quota
	ErrSenderQuota = errors.New("too many from one sender") // Quota.PerSender, SenderBytes or SenderTotal
	ErrStorageFull = errors.New("storage full")             // the store as a whole
	ErrExpired     = errors.New("expired")                  // Entry.Expires was past already
	ErrOutOfTurn   = errors.New("out of turn")              // the put in Entry.After has not passed
	ErrClosed      = errors.New("inbox: store is closed")
)

// A Store holds the inboxes of all recipients. It is safe for concurrent use. Cancelling a
// context stops the caller's wait, but an operation that has started may still take
// effect. A call that does not have to wait may ignore its context.
//
// An entry stays, even after it has expired, until Put, Delete or Purge removes it and reports that. A relay counts
// every message, and tells its sender when it is lost.
//
// Sequence numbers in arguments may come from clients, and have any value.
type Store interface {
	// Put queues an entry for storage and returns without waiting for I/O. It neither changes nor
	// retains e or e.Data. If too much is queued, it refuses with ErrStorageFull.
	//
	// done is called exactly once, when the entry is durable and visible or has been refused. It may be
	// called before Put returns and on any goroutine, and must not block. Puts for the same
	// recipient take effect in the order of the calls, and those that succeed complete in that order.
	Put(ctx context.Context, e *Entry, q Quota, done func(Result))

	// Entries yields the live entries of a recipient whose Seq is at least from,
	// in order of Seq. Leased ones are skipped, and so are expired ones, even if they expire during the loop.
	// Entries put, leased or deleted meanwhile may or may not be seen, but a new one is not passed over in favor of a
	// later one. A yielded entry belongs to the caller, except Data, which neither side may change. No lock is held
	// while the body of the loop runs, which may call any method. An error ends the loop.
	Entries(ctx context.Context, to Address, from uint64) iter.Seq2[*Entry, error]

	// Delete removes entries by sequence number, including leased and expired ones, and
	// ignores unknown numbers. It returns the number of entries removed. If it also returns an
	// error, those entries may reappear after a restart.
	Delete(ctx context.Context, to Address, seqs ...uint64) (int, error)

	// Lease hides entries from Entries until the given time, a Release or a restart. It
	// returns the numbers of the entries it leased, in any order, skipping those that are missing, expired
	// or already leased. A lease does not delay expiry. until may be rounded like the times of an Entry.
	Lease(ctx context.Context, to Address, until time.Time, seqs ...uint64) ([]uint64, error)

	// Release ends leases, so that Entries yields the entries again in their original order.
	// It ignores entries that are missing or not leased.
	Release(ctx context.Context, to Address, seqs ...uint64) error

	// Count returns how many live entries a recipient has, leased ones included,
	// and the sum of their len(Data).
	Count(ctx context.Context, to Address) (messages int, bytes int64, err error)

	// Totals returns the number of entries in the store and the sum of their len(Data),
	// including expired entries that have not been purged.
	Totals(ctx context.Context) (messages int, bytes int64, err error)

	// Purge removes up to max expired entries and returns their number; if that is max, there
	// may be more. max is positive. If expired is not nil, it is called for each of them, with nil Data, one at a
	// time and before Purge returns. Regardless of max, Purge should delay other calls by at most a few milliseconds.
	Purge(ctx context.Context, max int, expired func(*Entry)) (int, error)

	// Close waits until pending writes are durable. Later calls of other methods fail with
	// ErrClosed, or an error that wraps it. Close may be called more than once.
	Close() error
}

// A Lister is a Store that can list its recipients. A mesh uses it to find stored mail
// after a restart; otherwise it learns of a recipient only when more mail arrives.
// A relay uses it to find its groups; otherwise it keeps their addresses in its [State].
type Lister interface {
	// Addressees returns the recipients that have entries, in no order. Those whose
	// entries have all expired may be among them.
	Addressees(ctx context.Context) ([]Address, error)
}
