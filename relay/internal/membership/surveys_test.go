package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

func TestNodeDoesNotEnrollBesideAnotherProtocolNumber(t *testing.T) {
	for want, stated := range map[error]Body{protocol.ErrOlder: nil, protocol.ErrNewer: Body{}.Uint(protocol.Number + 1)} {
		synctest.Test(t, func(t *testing.T) {
			db := clustertest.New()
			other, err := db.Node().Join(t.Context())
			require.NoError(t, err)
			require.NoError(t, other.Update(nodeSet, func([]cluster.Row, time.Time) cluster.Change {
				return cluster.Change{Put: []cluster.Row{{Node: other.ID(), Value: stated}}}
			}))
			m := join(t, db.Node())
			require.ErrorIs(t, m.Surveys.Enroll(), want)

			other.Leave()
			require.NoError(t, m.Surveys.Enroll())
			require.NoError(t, join(t, db.Node()).Surveys.Enroll())
		})
	}
}
