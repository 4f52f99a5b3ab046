package webpush

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
	core "github.com/sotto-relay/sotto/relay/internal/push"
)

func requireRefusal(t testing.TB, code frame.Code, err error) {
	t.Helper()
	refused, ok := errors.AsType[*client.RefusedError](err)
	require.True(t, ok, "%v", err)
	require.Equal(t, code, refused.Code, "%v", err)
}

func TestRequestIsSignedAndPadded(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, true, nil, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe()
		caps, err := bob.Capabilities(w.Context()) // of the node that does not send
		require.NoError(w, err)
		require.Contains(w, caps.Features, "push")
		point, _ := base64.RawURLEncoding.DecodeString(caps.PushKey)
		key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), point)
		require.NoError(w, err)
		bob.logOut()
		for range 3 { // beyond the life of a token
			ann.send(bob, "secret")
			r := bob.requests(0)[0]
			require.Len(w, r.body, 2560)
			require.Equal(w, "aes128gcm", r.header.Get("Content-Encoding"))
			require.Equal(w, "604800", r.header.Get("TTL"))
			text, ok := strings.CutSuffix(strings.TrimPrefix(r.header.Get("Authorization"), "vapid t="), ", k="+caps.PushKey)
			require.True(w, ok)
			token, err := jwt.ParseSigned(text, []jose.SignatureAlgorithm{jose.ES256})
			require.NoError(w, err)
			var claims jwt.Claims
			require.NoError(w, token.Claims(key, &claims))
			require.NoError(w, claims.Validate(jwt.Expected{Subject: contact, AnyAudience: jwt.Audience{"http://push.test"}}))
			require.Less(w, time.Until(claims.Expiry.Time()), 24*time.Hour)
			time.Sleep(7 * time.Hour)
		}
	})
}

func TestPlaintextAlwaysFits(t *testing.T) {
	sub := &core.Subscription{Title: strings.Repeat("\x01", pushwire.MaxTitle), URL: "https://a/" + strings.Repeat("\u2028", pushwire.MaxURL/3)}
	m := &core.Message{Log: make([]byte, 32), Frame: make([]byte, core.MaxFrame)}
	require.LessOrEqual(t, len(plaintext(sub, core.Key{}, m, math.MaxInt)), pushwire.MaxPlaintext)
	require.NotContains(t, string(plaintext(new(core.Subscription), core.Key{}, m, 1)), "frame", "or MaxFrame would drop frames that fit")
}

func TestForgedPushesShowNothing(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob, cat := w.person(0), w.person(0), w.person(0)
		g := ann.group(bob, cat)
		bob.logOut()
		ann.send(bob, "letter")
		ann.post("entry")
		cat.post("of a member who is then removed")
		requests := bob.requests(0)
		require.NoError(w, g.Remove(w.Context(), cat.key))
		bob.logIn()
		time.Sleep(time.Minute)
		bob.openChat()
		key, auth := pushwire.DeriveKeys(bob.config.Identity.Sign([]byte(label.PushReceiver)))
		for i, r := range requests {
			_, err := push.Open(ann.Client, r.body)
			require.ErrorContains(w, err, "another subscription")
			plain, err := pushwire.Decrypt(key, auth, r.body)
			require.NoError(w, err)
			_, err = push.Open(ann.Client, plain)
			require.ErrorContains(w, err, "not a relay's push for this identity")
			opens := func(body []byte) bool {
				m, err := push.Open(bob.Client, body, bob.chat)
				require.NoError(w, err)
				return m.Letter != nil || m.Entry != nil
			}
			require.Equal(w, i < 2, opens(plain))
			var p pushwire.Push
			require.NoError(w, json.Unmarshal(plain, &p))
			p.Notification.Data.Frame[frame.BrepHeaderSize-1]++ // its signature
			forged, _ := json.Marshal(p)
			require.False(w, opens(forged))
		}
	})
}

func TestBadSubscriptionsChangeNothing(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe()
		for _, endpoint := range []string{
			"http://push.example/", "https://push.example:8443/", "http://push.test:81/", "https://localhost/", "https://a.LOCALHOST./",
			"https://127.0.0.1/", "https://10.0.0.1/", "https://[::1]/", "https://[::ffff:192.168.0.1]/", "https://[fe80::1%25eth0]/",
		} {
			requireRefusal(w, frame.CodeDenied, bob.trySubscribe(push.Subscription{Endpoint: endpoint}))
		}
		for _, endpoint := range []string{"push.example", "ftp://push.example/", "https://user@push.example/", "https:///", "https://a\n/"} {
			requireRefusal(w, frame.CodeMalformed, bob.trySubscribe(push.Subscription{Endpoint: endpoint}))
		}
		requireRefusal(w, frame.CodeMalformed, bob.trySubscribe(push.Subscription{P256DH: make([]byte, 65), Auth: make([]byte, 16)}))
		require.ErrorContains(w, bob.trySubscribe(push.Subscription{P256DH: make([]byte, 65)}), "auth must")
		ann.send(bob.logOut(), "still")
		require.Equal(w, []shown{{"still", 1}}, bob.pushes(0))
	})
	inWorld(t, false, func(s *relay.Server) { s.Push = nil }, func(w *world) {
		err := w.person(0).trySubscribe(push.Subscription{})
		require.ErrorIs(w, err, push.ErrUnsupported)
		require.ErrorContains(w, err, "node.Config.Push")
	})
}

func TestPushesObeyThePolicyForReads(t *testing.T) {
	var answer error
	inWorld(t, false, func(s *relay.Server) {
		s.Policy.Join = func(context.Context, relay.JoinInfo) error { return answer }
	}, func(w *world) {
		ann, bob := w.person(0), w.person(0)
		ann.group(bob)
		answer = errors.New("the policy's database is down")
		requireRefusal(w, frame.CodeInternal, bob.trySubscribe(push.Subscription{Logs: []*history.Log{bob.chat}}))
		answer = &relay.Refusal{Code: relay.CodeDenied}
		bob.subscribe(bob.chat).logOut()
		answer = nil
		ann.post("not for him")
		require.Empty(w, bob.requests(time.Minute))
	})
}

// TestNamesAreCheckedWhenDialed stands in for the resolver and the dialer, so nothing is looked up or dialed.
func TestNamesAreCheckedWhenDialed(t *testing.T) {
	pusher, err := New(testenv.Identity(t), Options{Contact: contact, Allow: []string{"Allowed.test:443"}})
	require.NoError(t, err)
	errDialed := errors.New("it would have been dialed")
	key, auth := pushwire.DeriveKeys([64]byte{})
	for _, c := range []struct {
		host, resolved string
		dialed         bool
	}{
		{"push.test", "10.1.2.3:443", false}, {"push.test", "127.0.0.1:443", false}, {"push.test", "[fd00::1]:443", false},
		{"push.test", "[64:ff9b::a00:1]:443", false}, {"push.test", "100.64.0.1:443", false}, {"push.test", "169.254.0.1:443", false},
		{"push.test", "[2a00::1]:443", true}, {"allowed.test", "10.1.2.3:443", true},
	} {
		pusher.(*sender).guard.dial = func(_ context.Context, d *net.Dialer, network, _ string) (net.Conn, error) {
			if d.Control != nil {
				if err := d.Control(network, c.resolved, nil); err != nil {
					return nil, err
				}
			}
			return nil, errDialed
		}
		sub := &core.Subscription{Endpoint: "https://" + c.host + "/secret", P256DH: key.PublicKey().Bytes(), Auth: auth}
		err := pusher.Send(t.Context(), sub, core.Key{}, new(core.Message), 1)
		_, refused := errors.AsType[*core.Refusal](err)
		require.Equal(t, c.dialed, errors.Is(err, errDialed), c)
		require.Equal(t, !c.dialed, refused, c)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestBadOptions(t *testing.T) {
	for _, o := range []Options{
		{}, {Contact: "ops@example.org"}, {Contact: "mailto:"}, {Contact: "http://example.org"},
		{Contact: contact, Allow: []string{"host"}}, {Contact: contact, Allow: []string{"http://host:80"}}, {Contact: contact, Allow: []string{"host:0"}},
	} {
		_, err := New(testenv.Identity(t), o)
		require.Error(t, err, o)
	}
}

func TestGoneEndpointMustBeReplaced(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		bob.answerWith(status(http.StatusGone))
		ann.send(bob, "1")
		ann.send(bob, "2")
		require.Len(w, bob.requests(time.Hour), 1)
		requireRefusal(w, frame.CodeExpired, bob.logIn().trySubscribe(push.Subscription{}))
		bob.endpoint += "/new"
		bob.subscribe()
		require.Empty(w, bob.requests(time.Minute), "it has seen what has waited")
		ann.send(bob.logOut(), "3")
		require.Equal(w, []shown{{"3", 1}}, bob.pushes(0))
	})
}

func TestMessagesWaitForTheNextEndpoint(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, bob := w.person(0), w.person(0).subscribe().logOut()
		bob.answerWith(status(http.StatusGone))
		ann.send(bob, "refused")
		ann.send(bob, "meanwhile")
		require.Len(w, bob.requests(2*time.Hour), 1)

		bob.config.Secondary = true // as a service worker is
		bob.endpoint += "/new"
		bob.logIn().subscribe().logOut()
		require.Equal(w, []shown{{"meanwhile", 2}}, bob.pushes(time.Minute))
	})
}

func TestTemporaryFailuresDelayOnlyTheirEndpoint(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob, cat := w.person(0), w.person(0).subscribe().logOut(), w.person(0).subscribe().logOut()
		bob.answerWith(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "120")
			w.WriteHeader(http.StatusTooManyRequests)
		})
		ann.send(bob, "1")
		ann.send(bob, "2")
		ann.send(cat, "other")
		require.Len(w, cat.requests(0), 1)
		require.Len(w, bob.requests(119*time.Second), 1)
		bob.answerWith(status(http.StatusServiceUnavailable))
		require.Len(w, bob.requests(20*time.Second), 2)
		bob.answerWith(nil)
		require.Equal(w, []shown{{"2", 2}}, bob.pushes(time.Hour))
	})
}

func TestNoRedirectIsFollowed(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		ann, bob, cat := w.person(0), w.person(0).subscribe().logOut(), w.person(0)
		bob.answerWith(http.RedirectHandler(cat.endpoint, http.StatusTemporaryRedirect).ServeHTTP)
		ann.send(bob, "refused")
		require.Len(w, bob.requests(time.Hour), 1)
		require.Empty(w, cat.requests(0))
	})
}

func TestSlowServiceDelaysNoOther(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, false, nil, func(w *world) {
		ann, bob := w.person(0), w.person(1).subscribe().logOut()
		var slow []*person
		for i := range 70 {
			p := w.person(byte(1 + i/40))
			p.endpoint = fmt.Sprint("http://slow.test/", i)
			p.answerWith(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
			slow = append(slow, p.subscribe().logOut())
		}
		count := func(people []*person) (n int) {
			for _, p := range people {
				ann.send(p, "hangs")
				n += len(p.requests(0))
			}
			return n
		}
		require.Equal(w, 32, count(slow[:40]), "for one source and host")
		require.Equal(w, 48-32, count(slow[40:]), "for one host")
		ann.send(bob, "passes")
		require.Equal(w, []shown{{"passes", 1}}, bob.pushes(0))
		time.Sleep(requestTimeout)
		require.False(w, slices.ContainsFunc(slow[32:40], func(p *person) bool { return len(p.requests(0)) == 0 }), "those that waited follow")
	})
}

func TestSourcesShareTheTable(t *testing.T) {
	inWorld(t, false, func(s *relay.Server) { s.Limits.PushBytes = 50_000 }, func(w *world) {
		fill := func(host byte) (admitted []*person) {
			for {
				p := w.person(host)
				err := p.trySubscribe(push.Subscription{})
				if p.logOut(); err != nil {
					requireRefusal(w, frame.CodeQuota, err)
					return admitted
				}
				admitted = append(admitted, p)
			}
		}
		first := fill(1)
		require.Len(w, first, 6)
		w.restart()
		require.Empty(w, fill(1), "shares survive a restart")
		require.Len(w, fill(2), 4)
		first[0].logIn().subscribe() // renewing needs no room
		require.NoError(w, push.Unsubscribe(w.Context(), first[0].Client))
		require.Len(w, fill(0), 9, "all that is left")
	})
}

// TestStoredFormat pins version 1 of a subscription's record, and keeps one that cannot be read.
func TestStoredFormat(t *testing.T) {
	inWorld(t, false, nil, func(w *world) {
		bob, cat := w.person(0).logOut(), w.person(0).logOut()
		key, auth := pushwire.DeriveKeys(bob.config.Identity.Sign([]byte(label.PushReceiver)))
		encode := base64.StdEncoding.EncodeToString
		record := fmt.Sprintf(`{"v":1,"endpoint":%q,"p256dh":%q,"auth":%q,"logs":[7],"source":[0,0,0,0,0,0,0,0],"renewed":%d,`+
			`"state":"suspended"}`,
			bob.endpoint, encode(key.PublicKey().Bytes()), encode(auth), time.Now().Unix())
		require.NoError(w, w.state.Put(w.Context(), "brep-push-v1", string(bob.key[:]), []byte(record)))
		require.NoError(w, w.state.Put(w.Context(), "brep-push-v1", string(cat.key[:]), []byte(`{"v":2}`)))
		dan := w.person(0).logOut()
		key, auth = pushwire.DeriveKeys(dan.config.Identity.Sign([]byte(label.PushReceiver)))
		record = fmt.Sprintf(`{"v":1,"devices":[{"endpoint":%q,"p256dh":%q,"auth":%q,"logs":[7],"renewed":%d,`+
			`"device":[1,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"slot":3}],"logs":{"listed":[7],"removed":[8]}}`,
			dan.endpoint, encode(key.PublicKey().Bytes()), encode(auth), time.Now().Unix())
		require.NoError(w, w.state.Put(w.Context(), "brep-push-v1", string(dan.key[:])+"d", []byte(record)))
		require.NoError(w, w.state.Put(w.Context(), "brep-push-v1", string(cat.key[:])+"d", []byte(`{"v":2}`)))
		w.restart()
		require.Error(w, cat.logIn().trySubscribe(push.Subscription{}), "it would replace what a later release has written")
		w.person(0).send(dan, "stored")
		require.Equal(w, []shown{{"stored", 1}}, dan.pushes(0))
		w.person(0).send(bob, "stored")
		require.Equal(w, []shown{{"stored", 1}}, bob.pushes(2*time.Hour))
		_, kept, err := w.state.Get(w.Context(), "brep-push-v1", string(cat.key[:]))
		require.NoError(w, err)
		require.True(w, kept)
	})
}
