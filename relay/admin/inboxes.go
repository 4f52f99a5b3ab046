package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// purgeBatch is how many messages are deleted with one call of the store.
const purgeBatch = 1000

// An InboxList is the result of [Admin.Inboxes].
type InboxList struct {
	Inboxes []inbox.Recipient // the largest first
	Total   int               // including those that were left out
}

// Inboxes lists the n largest inboxes. Dead jobs count as part of their inbox, and logs are left out. If n is zero,
// DefaultMax is used; n can be at most 50,000. Like Messages and Purge, Inboxes requires a store that is an
// [inbox.Inspector], as all stores in this module are.
func (a *Admin) Inboxes(ctx context.Context, n int) (InboxList, error) {
	store, err := a.inspector()
	if err = cmp.Or(err, checkMax(n)); err != nil {
		return InboxList{}, err
	}
	all, err := poolstore.Recipients(ctx, store)
	all = slices.DeleteFunc(all, func(r inbox.Recipient) bool { return r.Address.Realm == relay.RealmLog })
	slices.SortFunc(all, func(a, b inbox.Recipient) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), a.Address.Compare(b.Address))
	})
	return InboxList{Inboxes: first(all, n), Total: len(all)}, err
}

// Messages describes the messages that are stored for an address, oldest first, and then its dead jobs.
func (a *Admin) Messages(ctx context.Context, to relay.Address) ([]inbox.Message, error) {
	store, err := a.inspectorFor(to)
	if err != nil {
		return nil, err
	}
	return poolstore.Messages(ctx, store, to)
}

// Purge deletes the messages that are stored for an address, including leased ones and dead jobs, and returns their
// number. They count as dropped, and their senders are not told. If the address has a pool, its counts of attempts
// and its record of finished jobs are deleted too.
func (a *Admin) Purge(ctx context.Context, to relay.Address) (deleted int, err error) {
	if deleted, err = poolstore.Erase(ctx, host.OfServer(a.srv).State, to, a.erase); err == nil || deleted > 0 {
		a.log.Info("admin: purged an inbox", "to", to, "messages", deleted)
	}
	return deleted, err
}

func (a *Admin) erase(ctx context.Context, to relay.Address) (deleted int, err error) {
	store, err := a.inspectorFor(to)
	if err != nil {
		return 0, err
	}
	messages, err := store.Messages(ctx, to)
	if err != nil {
		return 0, err
	}
	return a.eraseMessages(ctx, to, messages)
}

func (a *Admin) eraseMessages(ctx context.Context, to relay.Address, messages []inbox.Message) (deleted int, err error) {
	for batch := range slices.Chunk(messages, purgeBatch) {
		var seqs []uint64
		for _, m := range batch {
			seqs = append(seqs, m.Seq)
		}
		n, err := a.srv.Erase(ctx, to, seqs...)
		if deleted += n; err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

func (a *Admin) inspectorFor(to relay.Address) (inbox.Inspector, error) {
	store, err := a.inspector()
	return store, cmp.Or(err, Target{Address: to}.check())
}

func (a *Admin) inspector() (inbox.Inspector, error) {
	store, ok := inbox.As[inbox.Inspector](a.srv.Inbox)
	if !ok {
		return nil, errors.New("the relay's store cannot list its contents; it must implement inbox.Inspector")
	}
	return store, nil
}
