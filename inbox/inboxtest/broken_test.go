package inboxtest_test

import (
	"bytes"
	"context"
	"iter"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
)

// The stores in this file break a contract, and must fail.

// A patchedStore is a Memory with another Put or Entries. It inherits the optional methods.
type patchedStore struct {
	*inbox.Memory
	put     func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result))
	yielded func(ctx context.Context, e *inbox.Entry, yield func(*inbox.Entry, error) bool) bool
}

func (s patchedStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if s.put == nil {
		s.Memory.Put(ctx, e, q, done)
		return
	}
	s.put(s.Memory, *e, q, done)
}

func (s patchedStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	if s.yielded == nil {
		return s.Memory.Entries(ctx, to, from)
	}
	return func(yield func(*inbox.Entry, error) bool) {
		for e, err := range s.Memory.Entries(background, to, from) {
			if err != nil || !s.yielded(ctx, e, yield) {
				return
			}
		}
	}
}

func withPut(put func(*inbox.Memory, inbox.Entry, inbox.Quota, func(inbox.Result))) inbox.Store {
	return patchedStore{Memory: inbox.NewMemory(nil), put: put}
}

func withYield(yielded func(context.Context, *inbox.Entry, func(*inbox.Entry, error) bool) bool) inbox.Store {
	return patchedStore{Memory: inbox.NewMemory(nil), yielded: yielded}
}

func withExpiry(change func(time.Time) time.Time) inbox.Store {
	return withPut(func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
		if !e.Expires.IsZero() {
			e.Expires = change(e.Expires)
		}
		m.Put(background, &e, q, done)
	})
}

func scramble(data []byte) []byte {
	data = bytes.Clone(data)
	for i := range data {
		data[i] ^= 0x55
	}
	return data
}

// encrypting changes the data only in Put and Entries.
func encrypting() patchedStore {
	return patchedStore{
		Memory: inbox.NewMemory(nil),
		put: func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
			e.Data = scramble(e.Data)
			m.Put(background, &e, q, done)
		},
		yielded: func(_ context.Context, e *inbox.Entry, yield func(*inbox.Entry, error) bool) bool {
			e.Data = scramble(e.Data)
			return yield(e, nil)
		},
	}
}

// bypassed has the methods without an exported interface, and gets all of them wrong.
type bypassed struct{ patchedStore }

func (s bypassed) Page(ctx context.Context, to inbox.Address, _ uint64, _ int) (*inbox.Entry, []*inbox.Entry, bool, error) {
	page, _, err := s.PageBefore(ctx, to, 1<<60, 1, 1)
	return nil, page, false, err
}

func (s bypassed) PutReplacement(ctx context.Context, e *inbox.Entry, _ bool, done func(inbox.Result)) {
	s.Memory.Put(ctx, e, inbox.Quota{}, done)
}

func (s bypassed) Logs() (n, limit int) {
	n, _, _ = s.RealmTotals(background, 6)
	return n, 100
}

// mistaken gets the exported interfaces wrong that do not return data.
type mistaken struct{ *inbox.Memory }

func (mistaken) Durable() bool                                       { return true }
func (mistaken) Addressees(context.Context) ([]inbox.Address, error) { return nil, nil }
func (mistaken) Fill(int) (used, added float64)                      { return 50, 1 }

func (mistaken) Recipients(context.Context) ([]inbox.Recipient, error) { return nil, nil }

func (s mistaken) RealmTotals(ctx context.Context, _ inbox.Realm) (int, int64, error) {
	return s.Totals(ctx)
}

// A brokenState's Range never ends, and its Fill returns percent.
type brokenState struct{ inbox.State }

func (brokenState) Range(context.Context, string, string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) {
		for yield(inbox.Item{Key: "again"}, nil) {
		}
	}
}

func (brokenState) Fill(int) (used, added float64) { return 50, 1 }

func storeSuite(open func() inbox.Store, o *inboxtest.Options) func(*testing.T) {
	return func(t *testing.T) { inboxtest.TestStore(t, func(*testing.T) inbox.Store { return open() }, o) }
}

// brokenStores has for each suite the cases that must fail, and what its output must say.
var brokenStores = map[string]struct {
	suite  func(*testing.T)
	cases  []string
	output string
}{
	"encrypts only in Put and Entries": {
		storeSuite(func() inbox.Store { return bypassed{encrypting()} }, nil),
		[]string{"BackwardReader", "Rewriter", "Page", "PutReplacement", "Logs"}, "use inbox.Wrap",
	},
	"has only a Rewriter, which bypasses Put": {
		storeSuite(func() inbox.Store {
			s := encrypting()
			return struct {
				inbox.Store
				inbox.Rewriter
			}{s, s}
		}, nil),
		[]string{"Rewriter"}, "Rewriter must agree with Put and Entries",
	},
	"describes itself wrongly": {
		storeSuite(func() inbox.Store { return mistaken{inbox.NewMemory(nil)} }, &inboxtest.Options{
			Reopen: func(*testing.T, inbox.Store) inbox.Store { return mistaken{inbox.NewMemory(nil)} },
		}),
		[]string{"DurabilityReporter", "Lister", "Inspector", "Meter", "Gauge"}, "want fractions",
	},
	"checks the size before it looks for a repeat": {
		storeSuite(func() inbox.Store {
			return withPut(func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
				if q.Bytes > 0 && int64(len(e.Data)) > q.Bytes {
					done(inbox.Result{Err: inbox.ErrInboxFull})
					return
				}
				m.Put(background, &e, q, done)
			})
		}, nil),
		[]string{"repeats_that_fit_no_quota"}, "a repeat must be reported",
	},
	"ignores a quota": {
		storeSuite(func() inbox.Store {
			return withPut(func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
				q.PerSender = 0
				m.Put(background, &e, q, done)
			})
		}, &inboxtest.Options{Seed: 1}),
		[]string{"quotas", "random_operations"}, "too many from one sender",
	},
	"names the wrong entry as the previous one": {
		storeSuite(func() inbox.Store {
			return withPut(func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
				m.Put(background, &e, q, func(r inbox.Result) {
					r.Previous /= 2
					done(r)
				})
			})
		}, &inboxtest.Options{Seed: 1}),
		[]string{"random_operations"}, "entries between them",
	},
	"retains the data": {
		storeSuite(func() inbox.Store {
			return withPut(func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
				time.AfterFunc(time.Millisecond, func() { m.Put(background, &e, q, done) })
			})
		}, nil),
		[]string{"reused_buffers"}, "Data:[0 0 0 0]",
	},
	"keeps whole seconds": {
		storeSuite(func() inbox.Store { return withExpiry(func(t time.Time) time.Time { return t.Truncate(time.Second) }) }, nil),
		[]string{"range_and_precision_of_times"}, "got entry",
	},
	"overflows in 2262": {
		storeSuite(func() inbox.Store {
			return withExpiry(func(t time.Time) time.Time { return time.Unix(0, t.UnixNano()) })
		}, nil),
		[]string{"range_and_precision_of_times"}, "an entry that expires at 2292",
	},
	"never answers": {
		storeSuite(func() inbox.Store {
			return withPut(func(*inbox.Memory, inbox.Entry, inbox.Quota, func(inbox.Result)) {})
		}, nil),
		[]string{"names"}, "has not called done",
	},
	"stops silently when the context ends": {
		storeSuite(func() inbox.Store {
			return withYield(func(ctx context.Context, e *inbox.Entry, yield func(*inbox.Entry, error) bool) bool {
				return ctx.Err() == nil && yield(e, nil)
			})
		}, nil),
		[]string{"contexts"}, "entries without an error",
	},
	"yields for ever": {
		storeSuite(func() inbox.Store {
			return withYield(func(_ context.Context, e *inbox.Entry, yield func(*inbox.Entry, error) bool) bool {
				for again := *e; yield(&again, nil); again.Seq++ {
				}
				return false
			})
		}, nil),
		[]string{"from_a_number", "close", "contexts"}, "more entries than were put",
	},
	"ranges for ever": {
		func(t *testing.T) {
			inboxtest.TestState(t, func(*testing.T) inbox.State { return brokenState{inbox.NewMemoryState(nil)} }, nil)
		},
		[]string{"range", "changes_while_ranging", "contexts_and_close", "concurrent", "Gauge"}, "more items than were put",
	},
	"holds a lock during the loop": {
		storeSuite(func() inbox.Store {
			var mu sync.Mutex
			return patchedStore{
				Memory: inbox.NewMemory(nil),
				put: func(m *inbox.Memory, e inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
					mu.Lock()
					defer mu.Unlock()
					m.Put(background, &e, q, done)
				},
				yielded: func(_ context.Context, e *inbox.Entry, yield func(*inbox.Entry, error) bool) bool {
					mu.Lock()
					defer mu.Unlock()
					return yield(e, nil)
				},
			}
		}, &inboxtest.Options{Timeout: 100 * time.Millisecond}),
		[]string{"changes_while_iterating"}, "changes_while_iterating has not finished after 100ms",
	},
}

const suiteVariable = "INBOXTEST_SUITE"

// TestChild runs a suite in the process that runChild starts, since its failure cannot be caught otherwise.
func TestChild(t *testing.T) {
	switch name := os.Getenv(suiteVariable); name {
	case "":
		t.Skip("other tests run this one")
	case "basic":
		storeSuite(func() inbox.Store { return struct{ inbox.Store }{inbox.NewMemory(nil)} }, nil)(t)
	case "wrapped":
		storeSuite(func() inbox.Store {
			return inbox.Wrap(inbox.NewMemory(nil), inbox.Hooks{
				Encode: func(_ inbox.Address, data []byte) []byte { return scramble(data) },
				Decode: func(_ inbox.Address, data []byte) ([]byte, error) { return scramble(data), nil },
			})
		}, nil)(t)
	default:
		brokenStores[name].suite(t)
	}
}

func runChild(t *testing.T, suite string, cases []string) (string, error) {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, "-test.v", "-test.timeout=1m", "-test.run=^TestChild$/^("+strings.Join(cases, "|")+")$")
	cmd.Env = append(os.Environ(), suiteVariable+"="+suite, "GORACE=atexit_sleep_ms=0")
	output, err := cmd.CombinedOutput()
	return string(output), err
}

func TestBrokenStores(t *testing.T) {
	for name, broken := range brokenStores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, err := runChild(t, name, broken.cases)
			require.Error(t, err, output)
			require.Contains(t, output, broken.output)
			for _, c := range broken.cases {
				assert.Regexp(t, `(--- FAIL:|panic:) TestChild/`+c+` `, output)
			}
		})
	}
}

func TestOptionalInterfacesAreFound(t *testing.T) {
	t.Parallel()
	names := []string{"DurabilityReporter", "Lister", "Inspector", "BackwardReader", "Rewriter", "Meter", "Gauge"}
	basic, err := runChild(t, "basic", names)
	require.NoError(t, err, basic)
	wrapped, err := runChild(t, "wrapped", names)
	require.NoError(t, err, wrapped)
	for _, name := range names {
		assert.Contains(t, basic, "the store is no inbox."+name+": ")
		assert.Contains(t, wrapped, "--- PASS: TestChild/"+name+" ")
	}
}
