//go:build long || medium

package sweep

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

// These stores keep their data in memory, and fail when the injector says so. A method that they only inherit is never
// seen by the injector, which checkCoverage reports.

// A database is a node.Store.
type database struct {
	inbox faultyInbox
	state faultyState
	files faultyFiles
}

func newDatabase(in *injector) database {
	return database{
		inbox: faultyInbox{inbox.NewMemory(nil), in},
		state: newState(in, "relay"),
		files: faultyFiles{new(blob.Memory), in},
	}
}

func (d database) Inbox() inbox.Store { return d.inbox }
func (d database) State() inbox.State { return d.state }
func (d database) Files() blob.Store  { return d.files }

type faultyInbox struct {
	*inbox.Memory
	in *injector
}

// inboxSite returns the site of a call about a realm, or about the whole store if that is zero.
func inboxSite(method string, realm inbox.Realm) site {
	s := site{owner: "relay", method: "Store." + method}
	if realm == relay.RealmLog {
		s.detail = "log"
	}
	return s
}

// Durable is true, so that clients rely on the relay for what it has stored.
func (faultyInbox) Durable() bool { return true }

func (s faultyInbox) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	fail := func() { done(inbox.Result{Err: errInjected}) }
	switch s.in.enter(inboxSite("Put", e.To.Realm), afterEffect, late) {
	case works:
		s.Memory.Put(ctx, e, q, done)
	case afterEffect:
		s.Memory.Put(ctx, e, q, func(inbox.Result) { fail() })
	case late:
		time.AfterFunc(lateness, fail)
	default:
		fail()
	}
}

func (s faultyInbox) PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, others []*inbox.Entry) inbox.Result {
	var result inbox.Result
	err := s.in.write(inboxSite("PutAndReplace", e.To.Realm), func() error {
		result = s.Memory.PutAndReplace(ctx, e, q, others)
		return nil
	})
	if err != nil {
		return inbox.Result{Err: err}
	}
	return result
}

func (s faultyInbox) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return loop(s.in, inboxSite("Entries", to.Realm), s.Memory.Entries(ctx, to, from))
}

// Page is the method of the stores on disk and in PostgreSQL. The scenario's logs fit into one page.
func (s faultyInbox) Page(
	ctx context.Context, to inbox.Address, after uint64, _ int,
) (anchor *inbox.Entry, page []*inbox.Entry, more bool, err error) {
	if s.in.fails(inboxSite("Page", to.Realm)) {
		return nil, nil, false, errInjected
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

func (s faultyInbox) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (n int, err error) {
	err = s.in.write(inboxSite("Delete", to.Realm), func() error {
		n, err = s.Memory.Delete(ctx, to, seqs...)
		return err
	})
	return n, err
}

func (s faultyInbox) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (n int, err error) {
	err = s.in.write(inboxSite("Purge", 0), func() error {
		n, err = s.Memory.Purge(ctx, limit, expired)
		return err
	})
	return n, err
}

func (s faultyInbox) PageBefore(
	ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int,
) ([]*inbox.Entry, bool, error) {
	if s.in.fails(inboxSite("PageBefore", to.Realm)) {
		return nil, false, errInjected
	}
	return s.Memory.PageBefore(ctx, to, before, limit, maxBytes)
}

func (s faultyInbox) Count(ctx context.Context, to inbox.Address) (int, int64, error) {
	if s.in.fails(inboxSite("Count", to.Realm)) {
		return 0, 0, errInjected
	}
	return s.Memory.Count(ctx, to)
}

func (s faultyInbox) Totals(ctx context.Context) (int, int64, error) {
	if s.in.fails(inboxSite("Totals", 0)) {
		return 0, 0, errInjected
	}
	return s.Memory.Totals(ctx)
}

func (s faultyInbox) RealmTotals(ctx context.Context, r inbox.Realm) (int, int64, error) {
	if s.in.fails(inboxSite("RealmTotals", r)) {
		return 0, 0, errInjected
	}
	return s.Memory.RealmTotals(ctx, r)
}

func (s faultyInbox) Addressees(ctx context.Context) ([]inbox.Address, error) {
	if s.in.fails(inboxSite("Addressees", 0)) {
		return nil, errInjected
	}
	return s.Memory.Addressees(ctx)
}

func (s faultyInbox) Recipients(ctx context.Context) ([]inbox.Recipient, error) {
	if s.in.fails(inboxSite("Recipients", 0)) {
		return nil, errInjected
	}
	return s.Memory.Recipients(ctx)
}

func (s faultyInbox) Messages(ctx context.Context, to inbox.Address) ([]inbox.Message, error) {
	if s.in.fails(inboxSite("Messages", to.Realm)) {
		return nil, errInjected
	}
	return s.Memory.Messages(ctx, to)
}

type faultyState struct {
	*inbox.MemoryState
	in    *injector
	owner string
}

func newState(in *injector, owner string) faultyState {
	return faultyState{inbox.NewMemoryState(nil), in, owner}
}

func (s faultyState) site(method, bucket string) site {
	if s.owner != "relay" { // the bucket is client/KIND/KEY
		return site{s.owner, "ClientState." + method, strings.Split(bucket, "/")[1]}
	}
	return site{s.owner, "State." + method, strings.ReplaceAll(bucket, "/", ".")}
}

func (s faultyState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if s.in.fails(s.site("Get", bucket)) {
		return nil, false, errInjected
	}
	return s.MemoryState.Get(ctx, bucket, key)
}

func (s faultyState) Put(ctx context.Context, bucket, key string, value []byte) error {
	return s.in.write(s.site("Put", bucket), func() error { return s.MemoryState.Put(ctx, bucket, key, value) })
}

func (s faultyState) Delete(ctx context.Context, bucket, key string) error {
	return s.in.write(s.site("Delete", bucket), func() error { return s.MemoryState.Delete(ctx, bucket, key) })
}

func (s faultyState) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return loop(s.in, s.site("Range", bucket), s.MemoryState.Range(ctx, bucket, from))
}

type faultyFiles struct {
	*blob.Memory
	in *injector
}

func filesSite(method string) site { return site{owner: "relay", method: "Files." + method} }

func (faultyFiles) Durable() bool { return true }

func (s faultyFiles) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	if s.in.fails(filesSite("Get")) {
		return errInjected
	}
	return s.Memory.Get(ctx, name, offset, buf)
}

func (s faultyFiles) Put(ctx context.Context, name string, data []byte) error {
	return s.in.write(filesSite("Put"), func() error { return s.Memory.Put(ctx, name, data) })
}

func (s faultyFiles) Delete(ctx context.Context, names []string) error {
	return s.in.write(filesSite("Delete"), func() error { return s.Memory.Delete(ctx, names) })
}

func (s faultyFiles) List(ctx context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return loop(s.in, filesSite("List"), s.Memory.List(ctx, folder))
}
