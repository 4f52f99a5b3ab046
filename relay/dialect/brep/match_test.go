package brep

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// answerPing expects a PING, and answers it.
func (p *peer) answerPing() {
	p.t.Helper()
	ping := p.took()
	require.Equal(p.t, frame.TypePing, ping.Type)
	p.send(&frame.Brep{Type: frame.TypePong, Sender: p.id.Public(), Payload: ping.Payload})
}

// TestMatch: both players are told unasked, once the first has answered a PING.
func TestMatch(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.extended(3)
		alice, bob, carol := p[0], p[1], p[2]
		find := func(n int) string { return fmt.Sprintf(`{"t":"find_match","game":"pong","req":%d}`, n) }
		require.Equal(t, `{"t":"waiting","game":"pong","req":1,"ok":true}`, alice.ask(find(1)))
		require.Equal(t, `{"t":"waiting","game":"pong","req":2,"ok":true}`, alice.ask(find(2)), "asked again")
		require.Equal(t, `{"t":"waiting","game":"pong","req":7,"ok":true}`, bob.ask(find(7)))
		bob.nothing()
		alice.answerPing()
		require.Equal(t, `{"t":"matched","game":"pong","peer":"`+alice.id.Public().String()+`"}`, bob.response())
		require.Equal(t, `{"t":"matched","game":"pong","peer":"`+bob.id.Public().String()+`"}`, alice.response())

		// Who has gone, or has given up, is no ghost in the queue.
		alice.ask(find(3))
		require.Equal(t, `{"t":"match_cancelled","game":"pong","req":4,"ok":true}`, alice.ask(`{"t":"cancel_match","game":"pong","req":4}`))
		require.Equal(t, `{"t":"match_cancelled","game":"pong","req":5,"ok":true}`, alice.ask(`{"t":"cancel_match","game":"pong","req":5}`))
		require.Contains(t, bob.ask(find(8)), "waiting")
		bob.leave()
		require.Contains(t, carol.ask(find(1)), "waiting")
		require.Contains(t, alice.ask(find(6)), "waiting")
		carol.answerPing()
		require.Contains(t, alice.response(), carol.id.Public().String())
		carol.response()
	})
}

// TestMatchOfOneKey: two sessions of one key are not matched with each other.
func TestMatchOfOneKey(t *testing.T) {
	bubble(t, func(r *rig) { r.InUse = relay.Share }, func(t *testing.T, r *rig) {
		one, other := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(1), formExtended)
		for _, p := range []*peer{one, other} {
			require.Contains(t, p.ask(`{"t":"find_match","game":"g","req":1}`), "waiting")
		}
	})
}

func TestMatchRefusals(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.login(testenv.NumberedIdentity(1), formExtended)
		for i := range 10 {
			require.Contains(t, p.ask(fmt.Sprintf(`{"t":"find_match","game":"g%d","req":1}`, i)), "waiting")
		}
		require.Equal(t, `{"req":1,"ok":false,"code":"quota","msg":"too many games"}`, p.ask(`{"t":"find_match","game":"g","req":1}`))
		for _, verb := range []string{"find_match", "cancel_match"} {
			for _, game := range []string{`""`, `"\u0001"`, `7`} {
				denied(t, frame.CodeMalformed, p.ask(`{"t":"`+verb+`","game":`+game+`,"req":1}`))
			}
		}
	})
}
