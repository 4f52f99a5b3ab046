package brep

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func TestOnlyMessagesBehindAFailedOneAreRefused(t *testing.T) {
	bob, carol := testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
	temporary := errors.New("the database is down")
	for _, c := range []struct {
		name      string
		failure   error // of the first message, which is for bob
		to        *crypto.Identity
		isRefused bool
	}{
		{name: "same recipient", failure: temporary, to: bob, isRefused: true},
		{name: "other recipient", failure: temporary, to: carol},
		{name: "final refusal", failure: &relay.Refusal{Code: relay.CodeDenied}, to: bob},
	} {
		var isFailing atomic.Bool
		isFailing.Store(true)
		withPolicy := func(r *rig) {
			withInbox(r)
			r.server.Policy.Send = func(context.Context, relay.SendInfo) error {
				if isFailing.Load() {
					return c.failure
				}
				return nil
			}
		}
		t.Run(c.name, func(t *testing.T) {
			bubble(t, withPolicy, func(t *testing.T, r *rig) {
				sender := r.login(testenv.NumberedIdentity(1), formExtended)
				first := sender.sealed(bob, 1, frame.FlagReceipt, "first")
				second := sender.sealed(c.to, 2, frame.FlagReceipt, "second")
				sender.send(first)
				sender.hears(1, frame.ReceiptRefused)
				isFailing.Store(false)
				sender.send(second)
				if c.isRefused {
					require.NotZero(t, sender.next().Flags&frame.FlagOutOfTurn)
					sender.send(first)
					sender.hears(1, frame.ReceiptStored)
					sender.send(second)
				}
				sender.hears(2, frame.ReceiptStored)
				sender.send(sender.sealed(c.to, 3, frame.FlagReceipt, "third"))
				sender.hears(3, frame.ReceiptStored)
			})
		})
	}
}
