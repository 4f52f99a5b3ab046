package mesh

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

func TestMessagesAboveDefaultSize(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, w *world) {
		a, b, small := w.start("a", ""), w.start("b", ""), w.start("c", "")
		for _, n := range []*node{a, b} {
			large := relay.DialectLimits{MessageBytes: 2 * peering.WindowBytes}
			n.stop()
			n.limits.Dialects = map[string]relay.DialectLimits{"brep": large, "mesh": large}
			n.run("abc")
		}
		settle()
		alice, file := a.legacy(testenv.NumberedIdentity(1)), strings.Repeat("x", peering.WindowBytes*2/3)
		bob, carol, dave := b.legacy(testenv.NumberedIdentity(2)), b.legacy(testenv.NumberedIdentity(3)), small.legacy(testenv.NumberedIdentity(4))
		for _, to := range []*client{bob, carol, dave} {
			alice.text(to.id, file)
			alice.text(to.id, "after")
		}
		assert.Equal(t, []string{"after"}, dave.hears(time.Minute))
		for _, c := range []*client{bob, carol} {
			assert.True(t, strings.Join(c.hears(0), "") == file+"after")
		}
		assert.Equal(t, 1, a.stored())
		w.balanced()
	})
}

func TestWindowFilledByAnotherRecipient(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		r, alice, busy, legacy := a.rogue(testenv.NumberedIdentity(151)), a.legacy(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		r.here(busy)
		for range peering.WindowMessages {
			alice.text(busy, "filler")
		}
		first := r.gets(frame.TypeData)
		alice.text(legacy, "waits")
		r.queryResponse(r.asked(), true, r.id.Public())
		r.silent(frame.TypeData, time.Second)
		r.receipt(&first, frame.ReceiptHandedOver, 0)
		assert.Equal(t, "waits", string(r.gets(frame.TypeData).Payload[32:]))
	})
}
