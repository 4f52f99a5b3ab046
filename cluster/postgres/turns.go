package postgres

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sotto-relay/sotto/inbox"
)

// This file implements inbox.Turn. Batches run one after another, so a put's predecessor has either been decided
// already, or is in the same batch. Within a batch, a put and its predecessors form a chain.

// putEntriesInTurn is putEntries for a batch with chains. $14 holds the chain number of each put.
//
// The function put_entries does not know about chains, so it may store a put after refusing an earlier put of the
// same chain. This is rare, and happens mostly when a smaller entry still fits. The statement then divides by zero,
// which rolls the transaction back without holding its locks for another round trip.
const putEntriesInTurn = `
	WITH decided AS (` + putEntries + `),
	out_of_turn AS (
		SELECT FROM decided GROUP BY ($14::integer[])[r_put]
		HAVING min(r_put) FILTER (WHERE r_outcome IN ('inbox full', 'sender quota', 'storage full'))
			< max(r_put) FILTER (WHERE r_outcome = 'stored')
	)
	SELECT * FROM decided WHERE (SELECT 1 / (count(*) = 0)::integer FROM out_of_turn) = 1`

const codeDivisionByZero = "22012"

// wasOutOfTurn reports whether putEntriesInTurn has rolled its transaction back.
func wasOutOfTurn(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == codeDivisionByZero
}

// linkChains refuses the puts that are already out of turn. It returns the other puts with their chain numbers set,
// and reports whether any of these has its predecessor in the batch.
func linkChains(puts []*put) (open []*put, linked bool) {
	open = make([]*put, 0, len(puts))
	var chains map[*inbox.Turn]int32
	for i, p := range puts {
		chain, follows := chains[p.after]
		switch {
		case follows:
			linked = true
		case p.after.Passed():
			chain = int32(i)
		default:
			p.result.Err = inbox.ErrOutOfTurn
			p.turn.Decide(p.result.Err)
			continue
		}
		p.chain = chain
		open = append(open, p)
		if p.turn != nil && i < len(puts)-1 {
			if chains == nil {
				chains = make(map[*inbox.Turn]int32, len(puts))
			}
			chains[p.turn] = chain
		}
	}
	return open, linked
}

// decideTurns records each put's result in its turn, after a transaction. If a put was not stored and its predecessor
// was refused, its result becomes inbox.ErrOutOfTurn, whatever the transaction returned for it.
func decideTurns(puts []*put) {
	for _, p := range puts {
		if !p.isDecided() {
			continue
		}
		isStored := p.result.Err == nil && !p.result.Repeat
		if !isStored && p.after.Failed() {
			p.result = inbox.Result{Err: inbox.ErrOutOfTurn, Expired: p.result.Expired}
		}
		p.turn.Decide(p.result.Err)
	}
}
