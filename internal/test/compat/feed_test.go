//go:build long || medium

package compat

import (
	"context"
	"encoding/hex"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client/history"
)

func TestReleaseBesideDeletions(t *testing.T) {
	each(t, withRosters, hostedPeerSource, func(t *testing.T, program string) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m := &team{host: newHost(t, "")}
		old := m.launch(program)
		g := must((&meeting{T: t, ctx: ctx, address: m.address}).client(1).NewGroup(ctx))
		log, id := must(history.Open(ctx, g, "notes", nil)), g.ID()
		require.NoError(t, g.Add(ctx, identity(old.number).Public()))
		old.do("open", 1, hex.EncodeToString(id[:]))

		own := must(log.Post(ctx, []byte("own")))
		require.NoError(t, log.Append(ctx, []byte("kept")))
		old.do("append", "spam")
		old.do("append", "answer")
		page := must(log.Latest(ctx, 2))
		require.NoError(t, log.Delete(ctx, own.ID))
		assert.Equal(t, "kept spam answer", old.do("read"))
		assert.Equal(t, "0 gaps, 0 dropped", old.do("faults"))

		require.NoError(t, log.Delete(ctx, page.Entries[0].ID))
		old.do("append", "last")
		assert.Equal(t, "kept answer last", old.do("read"))
		assert.Contains(t, old.do("faults"), " 0 dropped")
		page = must(log.Latest(ctx, 9))
		require.Len(t, page.Entries, 3)
		for _, e := range page.Entries {
			assert.False(t, e.Gap)
		}
	})
}
