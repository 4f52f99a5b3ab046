package faulty

import (
	"context"
	"iter"
	"math"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// A Database is a node.Store.
type Database struct {
	inbox inboxStore
	state State
	files fileStore
}

// NewDatabase returns an empty Database, whose sites have the owner "relay".
func NewDatabase(in Injector) Database {
	return Database{
		inbox: inboxStore{inbox.NewMemory(nil), in},
		state: NewState(in, "relay"),
		files: fileStore{new(blob.Memory), in},
	}
}

func (d Database) Inbox() inbox.Store { return d.inbox }
func (d Database) State() inbox.State { return d.state }
func (d Database) Files() blob.Store  { return d.files }

// ReliableInbox returns the same entries as Inbox, but never fails.
func (d Database) ReliableInbox() inbox.Store { return d.inbox.Memory }

type inboxStore struct {
	*inbox.Memory
	in Injector
}

// inboxSite returns the site of a call about a realm, or about the whole store if that is zero.
func inboxSite(method string, realm inbox.Realm) Site {
	s := Site{Owner: "relay", Method: "Store." + method}
	switch realm {
	case relay.RealmLog:
		s.Detail = "log"
	case relay.RealmFinished:
		s.Detail = "finished"
	}
	return s
}

// Durable is true, so that clients rely on the relay for what it has stored.
func (inboxStore) Durable() bool { return true }

func (s inboxStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	fail := func() { done(inbox.Result{Err: ErrInjected}) }
	switch s.in.Enter(inboxSite("Put", e.To.Realm), AfterEffect, Late) {
	case Works:
		s.Memory.Put(ctx, e, q, done)
	case AfterEffect:
		s.Memory.Put(ctx, e, q, func(inbox.Result) { fail() })
	case Late:
		time.AfterFunc(Lateness, fail)
	default:
		fail()
	}
}

func (s inboxStore) PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, others []*inbox.Entry) inbox.Result {
	var result inbox.Result
	err := write(s.in, inboxSite("PutAndReplace", e.To.Realm), func() error {
		result = s.Memory.PutAndReplace(ctx, e, q, others)
		return nil
	})
	if err != nil {
		return inbox.Result{Err: err}
	}
	return result
}

func (s inboxStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return loop(s.in, inboxSite("Entries", to.Realm), s.Memory.Entries(ctx, to, from))
}

// Page is the method of the stores on disk and in PostgreSQL. The tests' logs fit into one page.
func (s inboxStore) Page(
	ctx context.Context, to inbox.Address, after uint64, _ int,
) (anchor *inbox.Entry, page []*inbox.Entry, more bool, err error) {
	if fails(s.in, inboxSite("Page", to.Realm)) {
		return nil, nil, false, ErrInjected
	}
	all, _, err := s.Memory.PageBefore(ctx, to, math.MaxUint64, 1000, math.MaxInt32)
	for _, e := range all {
		if e.Seq == after {
			anchor = e
		} else if e.Seq > after {
			page = append(page, e)
		}
	}
	return anchor, page, false, err
}

func (s inboxStore) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (n int, err error) {
	err = write(s.in, inboxSite("Delete", to.Realm), func() error {
		n, err = s.Memory.Delete(ctx, to, seqs...)
		return err
	})
	return n, err
}

func (s inboxStore) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (n int, err error) {
	err = write(s.in, inboxSite("Purge", 0), func() error {
		n, err = s.Memory.Purge(ctx, limit, expired)
		return err
	})
	return n, err
}

func (s inboxStore) PageBefore(
	ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int,
) ([]*inbox.Entry, bool, error) {
	if fails(s.in, inboxSite("PageBefore", to.Realm)) {
		return nil, false, ErrInjected
	}
	return s.Memory.PageBefore(ctx, to, before, limit, maxBytes)
}

func (s inboxStore) Count(ctx context.Context, to inbox.Address) (int, int64, error) {
	if fails(s.in, inboxSite("Count", to.Realm)) {
		return 0, 0, ErrInjected
	}
	return s.Memory.Count(ctx, to)
}

func (s inboxStore) Totals(ctx context.Context) (int, int64, error) {
	if fails(s.in, inboxSite("Totals", 0)) {
		return 0, 0, ErrInjected
	}
	return s.Memory.Totals(ctx)
}

func (s inboxStore) RealmTotals(ctx context.Context, r inbox.Realm) (int, int64, error) {
	if fails(s.in, inboxSite("RealmTotals", r)) {
		return 0, 0, ErrInjected
	}
	return s.Memory.RealmTotals(ctx, r)
}

func (s inboxStore) Addressees(ctx context.Context) ([]inbox.Address, error) {
	if fails(s.in, inboxSite("Addressees", 0)) {
		return nil, ErrInjected
	}
	return s.Memory.Addressees(ctx)
}

func (s inboxStore) Recipients(ctx context.Context) ([]inbox.Recipient, error) {
	if fails(s.in, inboxSite("Recipients", 0)) {
		return nil, ErrInjected
	}
	return s.Memory.Recipients(ctx)
}

func (s inboxStore) Messages(ctx context.Context, to inbox.Address) ([]inbox.Message, error) {
	if fails(s.in, inboxSite("Messages", to.Realm)) {
		return nil, ErrInjected
	}
	return s.Memory.Messages(ctx, to)
}

// A State is an inbox.State.
type State struct {
	*inbox.MemoryState
	in    Injector
	owner string
}

// NewState returns an empty State for a client, or for the owner "relay".
func NewState(in Injector, owner string) State {
	return State{inbox.NewMemoryState(nil), in, owner}
}

func (s State) site(method, bucket string) Site {
	if s.owner != "relay" { // the bucket is client/KIND/KEY
		return Site{s.owner, "ClientState." + method, strings.Split(bucket, "/")[1]}
	}
	return Site{s.owner, "State." + method, strings.ReplaceAll(bucket, "/", ".")}
}

func (s State) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if fails(s.in, s.site("Get", bucket)) {
		return nil, false, ErrInjected
	}
	return s.MemoryState.Get(ctx, bucket, key)
}

func (s State) Put(ctx context.Context, bucket, key string, value []byte) error {
	return write(s.in, s.site("Put", bucket), func() error { return s.MemoryState.Put(ctx, bucket, key, value) })
}

func (s State) Delete(ctx context.Context, bucket, key string) error {
	return write(s.in, s.site("Delete", bucket), func() error { return s.MemoryState.Delete(ctx, bucket, key) })
}

func (s State) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return loop(s.in, s.site("Range", bucket), s.MemoryState.Range(ctx, bucket, from))
}

type fileStore struct {
	*blob.Memory
	in Injector
}

func filesSite(method string) Site { return Site{Owner: "relay", Method: "Files." + method} }

func (fileStore) Durable() bool { return true }

func (s fileStore) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	if fails(s.in, filesSite("Get")) {
		return ErrInjected
	}
	return s.Memory.Get(ctx, name, offset, buf)
}

func (s fileStore) Put(ctx context.Context, name string, data []byte) error {
	return write(s.in, filesSite("Put"), func() error { return s.Memory.Put(ctx, name, data) })
}

func (s fileStore) Delete(ctx context.Context, names []string) error {
	return write(s.in, filesSite("Delete"), func() error { return s.Memory.Delete(ctx, names) })
}

func (s fileStore) List(ctx context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return loop(s.in, filesSite("List"), s.Memory.List(ctx, folder))
}
