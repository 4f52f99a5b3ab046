package mailbox

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestConnectPolicyCoversEveryRoute(t *testing.T) {
	type hostKey struct{}
	bubble(t, func(r *rig) {
		r.base = context.WithValue(context.Background(), hostKey{}, "host")
		r.server.Policy.Claim = func(context.Context, relay.ClaimInfo) (relay.Grant, error) { panic("no claims here") }
		r.server.Policy.Connect = func(ctx context.Context, c relay.ConnInfo) error {
			assert.Equal(t, "host", ctx.Value(hostKey{}))
			assert.Equal(t, "mailbox 192.0.2.1:1234", c.Dialect+" "+c.Remote.String())
			assert.Equal(t, "relay", c.Value(ws.RequestKey).(*http.Request).Host)
			if c.Value(transport.TokenKey) != "secret" {
				return &relay.Refusal{Code: relay.CodeNotAuthenticated, Reason: "members only"}
			}
			return nil
		}
	}, func(t *testing.T, r *rig) {
		for path, route := range r.mailbox.routes {
			got := r.do(route.method, path, "")
			got.requireRefused(t, http.StatusUnauthorized, path)
			assert.Contains(t, got.body, "members only")
		}
		body := storeBody(r.alice, r.bob.Public(), quote("x"))
		r.do("POST", "/relay/store", body).requireRefused(t, http.StatusUnauthorized)
		assert.Empty(t, r.pending(r.bob))
		assert.Equal(t, http.StatusOK, r.do("POST", "/relay/store", body, "Authorization", "Bearer secret").status)
		r.do("GET", "/relay/fetch"+query(r.bob, time.Now()), "").requireRefused(t, http.StatusUnauthorized)
		assert.Equal(t, []string{"x"}, blobs(r.fetch(r.bob, "&access_token=secret")))
	})
}

func TestSendPolicyCoversBlobs(t *testing.T) {
	bubble(t, func(r *rig) {
		r.server.Policy.Send = func(ctx context.Context, i relay.SendInfo) error {
			assert.Equal(t, address(r.bob.Public()), i.To)
			switch {
			case i.Size == len("slow"):
				<-ctx.Done()
				time.Sleep(time.Millisecond)
			case i.From != address(r.alice.Public()):
				return &relay.Refusal{Code: relay.CodeDenied}
			}
			return nil
		}
	}, func(t *testing.T, r *rig) {
		r.store(testenv.NumberedIdentity(3), r.bob.Public(), "x").requireRefused(t, http.StatusForbidden)
		r.store(r.alice, r.bob.Public(), "slow").requireRefused(t, http.StatusServiceUnavailable)
		r.mustStore(r.alice, r.bob.Public(), "y")
		assert.Equal(t, []string{"y"}, r.pending(r.bob))
		assert.EqualValues(t, 2, r.server.Stats().Refused)
	})
}

func TestPermitRestrictsRecipients(t *testing.T) {
	bubble(t, func(r *rig) {
		r.server.Authenticate = func(context.Context, relay.Credentials) (relay.Permit, error) {
			return relay.Permit{Subject: "alice", Recipients: &relay.RecipientPermissions{Keys: [][32]byte{r.bob.Public()}}}, nil
		}
		r.server.Policy.Send = func(_ context.Context, i relay.SendInfo) error {
			assert.Equal(t, "alice", i.Conn.Permit.Subject)
			return nil
		}
	}, func(t *testing.T, r *rig) {
		r.store(r.alice, r.alice.Public(), "x").requireRefused(t, http.StatusForbidden)
		assert.Empty(t, r.pending(r.alice))
		r.mustStore(r.alice, r.bob.Public(), "y")
	})
}

// An opaqueWriter is middleware that offers no way to reach the connection.
type opaqueWriter struct{ w http.ResponseWriter }

func (o opaqueWriter) Header() http.Header         { return o.w.Header() }
func (o opaqueWriter) Write(p []byte) (int, error) { return o.w.Write(p) }
func (o opaqueWriter) WriteHeader(status int)      { o.w.WriteHeader(status) }

func TestBehindMiddlewareWithoutUnwrap(t *testing.T) {
	embed := func(w http.ResponseWriter) http.ResponseWriter { return &struct{ http.ResponseWriter }{w} }
	bubble(t, func(r *rig) { r.wrap = embed }, func(t *testing.T, r *rig) {
		r.mustStore(r.alice, r.bob.Public(), "x")
		assert.Equal(t, []string{"x"}, blobs(r.fetch(r.bob, "")))
		assert.Empty(t, r.pending(r.bob))
	})

	hide := func(w http.ResponseWriter) http.ResponseWriter { return opaqueWriter{w} }
	bubble(t, func(r *rig) { r.wrap = hide }, func(t *testing.T, r *rig) {
		r.mustStore(r.alice, r.bob.Public(), "x")
		for _, path := range []string{"/relay/fetch", "/relay/stream"} {
			r.do("GET", path+query(r.bob, time.Now()), "").requireRefused(t, http.StatusInternalServerError)
		}
		assert.Equal(t, 1, strings.Count(r.log.String(), "mailbox.opaqueWriter"), r.log.String())
		leased := r.fetch(r.bob, "&lease=60")
		require.Equal(t, []string{"x"}, blobs(leased))
	})
}
