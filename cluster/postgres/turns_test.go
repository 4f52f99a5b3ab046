package postgres

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestChainsMatchMemory(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	random := testenv.Rand(t)
	entries := make([]inbox.Entry, 600)
	for i := range entries {
		entries[i] = inbox.Entry{
			To:   inbox.Address{Name: fmt.Sprint(i/100, random.IntN(2))},
			From: inbox.Address{Name: fmt.Sprint(random.IntN(3))},
			ID:   inbox.ID{byte(1 + random.IntN(40))},
			Data: make([]byte, random.IntN(300)),
		}
	}
	run := func(s inbox.Store) []error {
		errs := make([]error, len(entries))
		last := make(map[[2]inbox.Address]*inbox.Turn)
		var puts sync.WaitGroup
		for i, e := range entries {
			pair := [2]inbox.Address{e.To, e.From}
			e.Turn, e.After = new(inbox.Turn), last[pair]
			last[pair] = e.Turn
			puts.Add(1)
			s.Put(t.Context(), &e, inbox.Quota{Bytes: 3000, SenderBytes: 1200}, func(r inbox.Result) {
				errs[i] = r.Err
				puts.Done()
			})
		}
		puts.Wait()
		return errs
	}
	want := run(inbox.NewMemory(nil))
	require.Contains(t, want, inbox.ErrOutOfTurn)
	require.Equal(t, want, run(openDB(t, Options{}).Inbox()))
}
