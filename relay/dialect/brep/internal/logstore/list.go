package logstore

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

const (
	firstScanWait = 3 * time.Second // firstScanWait is how long a listing waits before it makes do with an incomplete index.
	maxRowChecks  = 64              // maxRowChecks limits concurrent checks. PostgreSQL answers concurrent reads with one statement.

	// Upper bounds for the size of a row, and of the rest of an answer.
	rowBytes, answerBytes = 192, 128
)

var errAfter = &relay.Refusal{Code: relay.CodeMalformed, Reason: `invalid field: after; pass the "next" of the previous page`}

// positionOf returns a text that sorts as the rows are listed: used and left groups first, then by address.
func positionOf(s summary) string {
	if s.Used || s.Left {
		return "0" + hex.EncodeToString(s.address[:])
	}
	return "1" + hex.EncodeToString(s.address[:])
}

func isPosition(text string) bool {
	if len(text) != len(positionOf(summary{})) || text[0] != '0' && text[0] != '1' {
		return false
	}
	_, err := hex.DecodeString(text[1:])
	return err == nil
}

// A Listing selects a page of a key's groups.
type Listing struct {
	After string // the position of the previous page's end, or empty

	// Blocked reports whether an owner's invitations are left out.
	Blocked func(owner crypto.PublicKey) bool

	Listener *Listener // Listener is the peer's listener, or nil.
}

func (q *Listing) omits(row logs.GroupRow) bool {
	if row.Left {
		return false
	}
	return row == logs.GroupRow{} || !row.Used && q.Blocked(row.Owner)
}

// ListGroups returns a page of the peer's groups (spec logs.md, "Listing groups").
// Calls must not overlap with those of Receive. The error is a *relay.Refusal.
func (s *Session) ListGroups(q Listing) (rows []logs.GroupRow, next string, err error) {
	if q.After != "" && !isPosition(q.After) {
		return nil, "", errAfter
	}
	ctx := s.conn.Context()
	s.awaitFirstScan(ctx)
	marks, err := s.keeper.marks(ctx, s.key)
	if err != nil {
		return nil, "", s.refusal(err)
	}
	page := slices.DeleteFunc(s.candidates(marks, q.Blocked), func(g summary) bool { return positionOf(g) <= q.After })
	if size := max(1, min(logs.MaxGroupRows, (s.maxEntry-answerBytes)/rowBytes)); len(page) > size {
		page, next = page[:size], positionOf(page[size-1])
	}
	isIncomplete := false
	page = slices.DeleteFunc(page, func(g summary) bool {
		err := s.conn.AskToRead(addressOf(g.address.Roster()))
		isIncomplete = isIncomplete || isUndecided(err)
		return err != nil
	})
	if isIncomplete && q.Listener != nil {
		q.Listener.tell(logs.Notice{}) // so that the peer asks again
	}

	rows = make([]logs.GroupRow, len(page))
	err = inParallel(ctx, len(page), maxRowChecks, func(i int) (err error) {
		g := page[i]
		rows[i], err = s.currentRow(ctx, g.address, g.Used, marks[g.address])
		if rows[i] != (logs.GroupRow{}) && !rows[i].Left {
			rows[i].Rank = g.Rank
		}
		return err
	})
	if err != nil {
		return nil, "", s.refusal(err)
	}
	return slices.DeleteFunc(rows, q.omits), next, nil
}

func (s *Session) awaitFirstScan(ctx context.Context) {
	k := s.keeper
	k.scanner.want()
	if done := k.scanner.startIfDue(); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		case <-time.After(firstScanWait):
		}
	}
}

// candidates returns the groups for all pages, in order. Only their addresses, Used and Rank are reliable.
func (s *Session) candidates(marks map[logs.Group]mark, blocked func(crypto.PublicKey) bool) []summary {
	all := s.keeper.index.ask(s.key)
	unindexed := maps.Clone(marks)
	for _, g := range all {
		delete(unindexed, g.address)
	}
	for address := range unindexed { // the index may have forgotten the group
		all = append(all, summary{address: address})
	}
	for i, g := range all {
		m, found := marks[g.address]
		if found { // it overrides the index, which does not know that the key has left on another node
			all[i].Used = m.isUse()
			all[i].Left = m.hasLeft(g.joinedIn)
		}
	}
	all = slices.DeleteFunc(all, func(g summary) bool { return !g.Used && !g.Left && blocked(g.Owner) })
	used, invitations := selectGroups(all)
	return append(used, invitations...)
}

// currentRow returns the row of a group, or the zero row if it has ended or its roster does not name the peer. It renews
// the roster of a used group.
//
// All changes on a single server pass through its index. In a cluster, the announcement of a change may
// arrive after its effects, so the store is asked for a later roster.
func (s *Session) currentRow(ctx context.Context, address logs.Group, used bool, m mark) (logs.GroupRow, error) {
	k := s.keeper
	g, ok := k.index.lookup(s.key, address)
	renew := used && g.hasMembers && k.needsRenewal(g.expires)
	if !ok || renew || k.Clustered && !k.isLatest(ctx, g) {
		r, err := k.reload(ctx, address, func(g *group, r *storedRoster) {
			if used && r.Has(s.key) && len(r.Members) > 0 {
				if err := g.renew(ctx, r); err != nil {
					s.conn.StoreFailed(err)
				}
			}
		})
		switch {
		case errors.Is(err, errStoredRoster): // it must not hide the other groups
			s.conn.StoreFailed(err)
			return logs.GroupRow{}, nil
		case err != nil:
			return logs.GroupRow{}, err
		case r == nil || !r.Has(s.key):
			_ = k.State.Delete(ctx, marksBucket, markOf(s.key, address)) // otherwise the next scan does it
			return logs.GroupRow{}, nil
		}
		g = summarize(address, r)
		g.joinedIn = r.joinedIn(s.key)
	}
	if g.hasEnded {
		return logs.GroupRow{}, nil
	}
	g.Used = used
	g.Left = m.hasLeft(g.joinedIn)
	return g.GroupRow, nil
}

// isLatest reports whether the store confirms that it has no later roster. That transfers no data if so.
func (k *keeper) isLatest(ctx context.Context, s summary) bool {
	e, err := k.store.first(ctx, s.address.Roster(), s.seq+1)
	return e == nil && err == nil
}

// reload returns a group's roster from the store, or nil, and so updates the index. If there is a roster,
// it first calls use, which may be nil.
func (k *keeper) reload(ctx context.Context, address logs.Group, use func(*group, *storedRoster)) (*storedRoster, error) {
	if err := k.loads.acquire(ctx); err != nil {
		return nil, err
	}
	defer k.loads.release()
	g := k.acquire(address)
	defer k.release(g)
	g.reload()
	r, err := g.current(ctx)
	if r == nil || use == nil {
		return r, err
	}
	use(g, r)
	return g.current(ctx)
}
