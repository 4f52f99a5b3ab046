package groupdriver

import (
	"errors"

	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// submit sends a roster to the relay. If the call that made the roster fails later, its error says that the outcome
// is unknown, unless the relay has refused the roster. The caller holds the lock.
func (d *Driver) submit(g *runningGroup, conn *exchange.Conn, e groups.Submit) {
	token := g.Changing()
	finish := g.pending[token]
	if finish != nil {
		g.pending[token] = func(done groups.Done) {
			done.Err = withUnknownOutcome(done.Err)
			finish(done)
		}
	}
	d.Tasks.Start(func() {
		err := d.Rosters.Submit(conn, e)
		_ = d.locked(d.life, func() {
			if g.pending[token] != nil && isRefusal(err) {
				g.pending[token] = finish
			}
			d.step(g, groups.Submitted{Err: err})
		})
	})
}

// isRefusal reports whether the result of a submission proves that the relay has not stored the roster.
func isRefusal(err error) bool {
	return err != nil && !errors.Is(err, exchange.ErrDisconnected) && !errors.Is(err, cause.ErrTemporary)
}

// interrupted returns the error for a call that has stopped waiting for the machine. The machine may still carry the
// call out, so the outcome of a change is unknown.
func interrupted(op groups.Op, err error) error {
	if op.IsChange() || op == groups.Leave {
		return withUnknownOutcome(err)
	}
	return err
}

func withUnknownOutcome(err error) error {
	if err == nil || errors.Is(err, cause.ErrOutcomeUnknown) {
		return err
	}
	return cause.WithUnknownOutcome(err, "the group may be changed all the same; repeat the call to be sure")
}
