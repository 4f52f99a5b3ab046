package mesh

import (
	"encoding/base64"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

func withStore(c *relayclient.Config) { c.Store = inbox.NewMemoryState(nil) }

func (c *client) request(format string, args ...any) {
	c.send(frame.TypeRequest, [16]byte{}, 0, fmt.Appendf(nil, `{"req":1,`+format+`}`, args...))
}

func (c *client) getCard(of *crypto.Identity) string {
	c.request(`"t":"get_card","key":%q`, of.Public().String())
	return c.response()
}

func newCard(t *testing.T, id *crypto.Identity, serial uint64, from time.Time) []byte {
	keys, err := crypto.GenerateCardKeys()
	require.NoError(t, err)
	card, err := crypto.NewCard(id, serial, from, from.Add(time.Hour), keys)
	require.NoError(t, err)
	return card.Bytes()
}

func TestPairingAcrossRelays(t *testing.T) {
	for _, situation := range []string{"online", "offline", "all relays restarted", "home relay down"} {
		t.Run(situation, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				a, b := w.start("a", "b"), w.start("b", "")
				settle()
				id := testenv.NumberedIdentity(2)
				bob := b.user(id)
				require.NoError(t, bob.PublishCard(t.Context()))
				pairing := bob.Pairing()
				require.NotZero(t, pairing.Card)
				if situation != "online" {
					require.NoError(t, bob.Close())
				}
				switch situation {
				case "all relays restarted":
					a.kill()
					b.kill()
					b.run("")
					a.run("b")
				case "home relay down":
					b.kill()
				}
				settle()
				ann := a.user(testenv.NumberedIdentity(1))
				require.NoError(t, ann.Pair(t.Context(), pairing))
				_, err := ann.Send(t.Context(), id.Public(), relayclient.Text("hello"))
				require.NoError(t, err)
				require.NoError(t, bob.Close())
				sealed, err := frame.DecodeSealed(a.attach(id).next().Payload)
				require.NoError(t, err)
				assert.EqualValues(t, crypto.SuiteXWing, sealed.Suite)
			})
		})
	}
}

// A client that has lost its keys and moved replaces the card that it left behind.
func TestCardLeftAtAnotherRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		id := testenv.NumberedIdentity(2)
		before := a.user(id, withStore)
		settle()
		require.NoError(t, before.Close())
		bob := b.user(id)
		settle()
		_, err := a.user(testenv.NumberedIdentity(1)).Send(t.Context(), id.Public(), relayclient.Text("hello"))
		require.NoError(t, err)
		assert.Equal(t, "hello", letter(t, bob))
		assert.Zero(t, bob.Stats().Dropped)
	})
}

func TestCardFlagsAndErasure(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		ann, bob := a.login(testenv.NumberedIdentity(1)), b.login(testenv.NumberedIdentity(2))
		card := base64.StdEncoding.EncodeToString(newCard(t, bob.id, 1, time.Now()))
		for _, flag := range []string{"", `,"stored_files":true`, ""} {
			bob.request(`"t":"put_card","card":%q%s`, card, flag)
			require.Contains(t, bob.response(), `"ok":true`)
			assert.JSONEq(t, fmt.Sprintf(`{"req":1,"ok":true,"t":"get_card","card":%q%s}`, card, flag), ann.getCard(bob.id))
		}
		bob.request(`"t":"erase"`)
		synctest.Wait()
		assert.Contains(t, ann.getCard(bob.id), "not-found")
	})
}

func TestRelayOfAMeshTakesNoTokens(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		offered := w.start("a", "").login(testenv.NumberedIdentity(1)).conn.Relay()
		require.Equal(t, 2, offered.Version)
		assert.Zero(t, offered.Features&handshake.FeatureReceiptTokens)
	})
}

func TestFetchesFilesStaysAtItsRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		near, far, id := a.login(testenv.NumberedIdentity(1)), b.login(testenv.NumberedIdentity(2)), testenv.NumberedIdentity(3)
		const put = `"t":"put_card","fetches_files":true,"card":%q`
		bob := a.login(id)
		bob.request(put, base64.StdEncoding.EncodeToString(newCard(t, id, 1, time.Now())))
		require.Contains(t, bob.response(), `"ok":true`)
		bob.close()
		settle()
		assert.Contains(t, near.getCard(id), "fetches_files", "offline at this relay")
		assert.NotContains(t, far.getCard(id), "fetches_files")

		bob = b.login(id)
		bob.request(put, base64.StdEncoding.EncodeToString(newCard(t, id, 2, time.Now())))
		require.Contains(t, bob.response(), `"ok":true`)
		settle()
		assert.NotContains(t, near.getCard(id), "fetches_files", "moved away")
		assert.Contains(t, far.getCard(id), "fetches_files")
	})
}

func TestBadCardAnswers(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		evil, honest := a.rogueWith(testenv.NumberedIdentity(151), 0), a.rogueWith(testenv.NumberedIdentity(152), 0)
		ann, bob := a.login(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		good, forged := newCard(t, bob, 5, time.Now()), newCard(t, bob, 9, time.Now())
		forged[len(forged)-70] ^= 1
		answer := func(r *rogue, card []byte) {
			c, err := linkframe.DecodeLinkCard(r.gets(frame.TypeCardQuery).Payload)
			require.NoError(t, err)
			c.Card = card
			r.say(frame.TypeCardAnswer, c.Append(nil))
			synctest.Wait()
		}
		synctest.Wait()
		start := time.Now()
		for name, bad := range map[string][]byte{
			"none": nil, "forged": forged, "older": newCard(t, bob, 4, start),
			"another's": newCard(t, ann.id, 9, start), "expired": newCard(t, bob, 9, start.Add(-2*time.Hour)),
		} {
			ann.request(`"t":"get_card","key":%q`, bob.Public().String())
			answer(evil, bad)
			answer(honest, good)
			assert.Contains(t, ann.response(), base64.StdEncoding.EncodeToString(good), name)
		}
		assert.Zero(t, time.Since(start))
		assert.Contains(t, ann.getCard(bob), "not-found", "nobody answers")
		assert.LessOrEqual(t, time.Since(start), locate.AskTimeout+peering.Tick)
	})
}

func TestIsLegacy(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "b"), w.start("b", "")
		settle()
		far, near, id := a.user(testenv.NumberedIdentity(1)), b.user(testenv.NumberedIdentity(3)), testenv.NumberedIdentity(2)
		check := func(want bool) {
			t.Helper()
			synctest.Wait()
			for _, c := range []*relayclient.Client{far, near} {
				got, err := c.IsLegacy(t.Context(), id.Public())
				require.NoError(t, err)
				assert.Equal(t, want, got)
			}
		}
		check(false)
		bob := b.legacy(id)
		check(true)
		assert.Contains(t, b.login(testenv.NumberedIdentity(4)).getCard(id), "not-found", "older clients get the same answer as before")
		bob.close()
		check(true)
		b.login(id)
		check(false)
	})
}
