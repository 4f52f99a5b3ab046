package brep

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

type connFrom struct {
	transport.Conn
	ip string
}

func (c connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.ip), 1))
}

// loginFrom logs in a new key from an IP address.
func (r *rig) loginFrom(ip string) *peer {
	id := testenv.Identity(r.t)
	near, far := pipe.New()
	r.server.Speak(r).HandleConn(connFrom{far, ip})
	c, err := brepclient.Connect(r.t.Context(), near, &brepclient.ClientOptions{Identity: id})
	require.NoError(r.t, err)
	return &peer{Client: c, t: r.t, id: id, raw: &tap{Conn: near}}
}

// list asks for the key numbered n to be added to a list or removed from it.
func (p *peer) list(verb string, n int) string {
	return p.ask(fmt.Sprintf(`{"t":%q,"req":1,"key":"%064x"}`, verb, n))
}

func (p *peer) publishCard() string {
	keys, err := p.id.CardKeys(1)
	require.NoError(p.t, err)
	card, err := crypto.NewCard(p.id, 1, time.Now(), time.Now().Add(time.Hour), keys)
	require.NoError(p.t, err)
	return p.ask(fmt.Sprintf(`{"t":"put_card","req":1,"card":%q}`, base64.StdEncoding.EncodeToString(card.Bytes())))
}

const ok = `"ok":true`

func TestListsAreBounded(t *testing.T) {
	testenv.Medium(t)
	for verb, limit := range map[string]int{"block": 1000, "reserve": 256} {
		state := inbox.NewMemoryState(nil)
		set := func(r *rig) { r.server.State = state }
		bubble(t, set, func(t *testing.T, r *rig) {
			p := r.extended(2)
			for n := range limit {
				require.Contains(t, p[0].list(verb, n), ok)
			}
			require.Contains(t, p[0].list(verb, 0), ok, "it is there already")
			require.Contains(t, p[1].list(verb, 0), ok)
		})
		bubble(t, set, func(t *testing.T, r *rig) {
			p := r.extended(1)[0]
			require.Contains(t, p.list(verb, limit), `"msg":"too many`, "after a restart")
			require.Contains(t, p.list("un"+verb, 0), ok)
			require.Contains(t, p.list(verb, limit), ok)

			require.Contains(t, p.ask(`{"t":"erase","req":1}`), ok)
			c := r.session(0).common
			require.EqualValues(t, 1, c.blocks.count.Load()+c.contacts.count.Load(), "the other key's entry")
			c.blocks.maxAll, c.contacts.maxAll = 1, 1
			require.Contains(t, p.list(verb, 0), "table full")
		})
	}
}

func TestOneSourceCannotFillATable(t *testing.T) {
	testenv.Medium(t)
	const size = 64
	for name, c := range map[string]struct {
		state  int64
		shrink func(*common)
		add    func(*peer) string
	}{
		"blocks":   {0, func(c *common) { c.blocks.maxAll = size }, func(p *peer) string { return p.list("block", 1) }},
		"contacts": {0, func(c *common) { c.contacts.maxAll = size }, func(p *peer) string { return p.list("reserve", 1) }},
		"cards":    {0, func(c *common) { c.cards.kept = size }, (*peer).publishCard},
		"state":    {size * 1700, func(*common) {}, (*peer).publishCard},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) { r.server.Limits.StateBytes = c.state }, func(t *testing.T, r *rig) {
				friend := r.loginFrom("192.0.2.2")
				friend.ask(`{"t":"capabilities","req":1}`)
				c.shrink(r.session(0).common)
				added := 0
				for range 2 * size {
					if strings.Contains(c.add(r.loginFrom("192.0.2.1")), ok) {
						added++
					}
				}
				require.InDelta(t, size*7/8, added, 3)
				require.Contains(t, c.add(friend), ok)
			})
		})
	}
}

func TestOneSourceCannotDisplaceLogins(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		login := func(ip string) { r.loginFrom(ip).list("unblock", 1) } // a request follows the login's record
		login("192.0.2.2")
		logins := &r.session(0).common.v2Keys
		logins.kept = 16
		for range 32 {
			login("192.0.2.1")
		}
		require.EqualValues(t, 15, logins.live.Load())
		login("192.0.2.2")
		require.EqualValues(t, 16, logins.live.Load())
	})
}
