package delivery

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

type replacesAll struct{}

func (replacesAll) Replaces(context.Context, inbox.State, []byte, []byte) bool { return true }

// A discardingStore deletes the first entry just before somebody reads it.
type discardingStore struct{ inbox.Store }

func (s discardingStore) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	_, _ = s.Delete(ctx, to, 1)
	return s.Store.Entries(ctx, to, from)
}

// A recipient may discard a message that it cannot read while the replacement is being stored.
func TestReplacementOutlivesTheOriginal(t *testing.T) {
	for _, between := range []string{"", "b"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRouter(t)
			r.config.Inbox = discardingStore{r.config.Inbox}
			r.config.Extension = func(msg.Realm) any { return replacesAll{} }
			for _, letter := range []byte("a" + between) {
				send(r, letter)
			}
			origin := &Origin{Sender: new(client), Flusher: new(sendq.Flusher), Quota: new(Quota)}
			r.Send(&msg.Message{To: bob, ID: msg.ID{'a'}, Data: []byte("A"), StoreFirst: true}, origin, time.Time{})
			synctest.Wait()
			assert.Equal(t, between+"A", login(t, r, false).received())
		})
	}
}
