package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// purgeBatch is how many messages are deleted with one call of the store.
const purgeBatch = 1000

// An InboxList is the result of [Admin.Inboxes].
type InboxList struct {
	Inboxes []inbox.Recipient // the largest first
	Total   int               // including those that were left out
}

// Inboxes lists the n largest inboxes, without logs. Zero means DefaultMax, and the limit is 50,000. Like Messages and
// Purge, it requires a store that is an [inbox.Inspector], as all in this module are.
func (a *Admin) Inboxes(ctx context.Context, n int) (InboxList, error) {
	store, err := a.inspector()
	if err = cmp.Or(err, checkMax(n)); err != nil {
		return InboxList{}, err
	}
	all, err := store.Recipients(ctx)
	all = slices.DeleteFunc(all, func(r inbox.Recipient) bool { return r.Address.Realm == relay.RealmLog })
	slices.SortFunc(all, func(a, b inbox.Recipient) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), a.Address.Compare(b.Address))
	})
	return InboxList{Inboxes: first(all, n), Total: len(all)}, err
}

// Messages describes the messages that are stored for an address, oldest first.
func (a *Admin) Messages(ctx context.Context, to relay.Address) ([]inbox.Message, error) {
	store, err := a.inspector()
	if err = cmp.Or(err, Target{Address: to}.check()); err != nil {
		return nil, err
	}
	return store.Messages(ctx, to)
}

// Purge deletes the messages that are stored for an address, including leased ones, and returns their
// number. They count as dropped, and their senders are not told.
func (a *Admin) Purge(ctx context.Context, to relay.Address) (deleted int, err error) {
	if deleted, err = a.erase(ctx, to); err == nil || deleted > 0 {
		a.log.Info("admin: purged an inbox", "to", to, "messages", deleted)
	}
	return deleted, err
}

func (a *Admin) erase(ctx context.Context, to relay.Address) (deleted int, err error) {
	messages, err := a.Messages(ctx, to)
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

func (a *Admin) inspector() (inbox.Inspector, error) {
	store, ok := inbox.As[inbox.Inspector](a.srv.Inbox)
	if !ok {
		return nil, errors.New("the relay's store cannot list its contents; it must implement inbox.Inspector")
	}
	return store, nil
}
