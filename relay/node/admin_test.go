package node

import (
	"context"
	"net/http"
	"net/netip"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/internal/adminsocket"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

func TestBanEndsMailboxStream(t *testing.T) {
	for _, byKey := range []bool{true, false} {
		ctx, db, id, eve := testContext(t), clustertest.New(), testenv.Identity(t), testenv.Identity(t)
		a := start(t, Config{Identity: id, Cluster: db.Node()})
		b := start(t, Config{Identity: id, Cluster: db.Node(), Contacts: mailbox.Open{}})
		who := admin.Target{Address: relay.KeyAddress(eve.Public())}
		if !byKey {
			who = admin.Target{Network: netip.MustParsePrefix("127.0.0.0/8")}
		}
		streams := make(chan struct{}, 1)
		url := mount(t, "/", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b.Handler().ServeHTTP(w, r)
			if r.URL.Path == "/relay/stream" {
				select {
				case streams <- struct{}{}:
				default:
				}
			}
		}))
		box, err := mailbox.NewClient(&mailbox.ClientOptions{URL: url, Identity: eve})
		require.NoError(t, err)
		_, err = box.Store(ctx, eve.Public(), "aGVsbG8=")
		require.NoError(t, err)

		err = box.Stream(ctx, func(ctx context.Context, _ *mailbox.Letter) error {
			_, err := a.Admin().Ban(ctx, who, 0)
			require.NoError(t, err)
			select {
			case <-streams:
			case <-ctx.Done():
				t.Error("the stream is still open")
			}
			return nil
		})
		assert.ErrorContains(t, err, "403", "by key: %v", byKey)
		_, err = box.Store(ctx, eve.Public(), "YWdhaW4=")
		assert.ErrorContains(t, err, "403")
	}
}

func TestAdminSocketOutlastsTheDrain(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("there is no admin socket on Windows")
	}
	t.Chdir(t.TempDir())
	unusable := []Listener{{URL: "ws://127.0.0.1:99999"}}
	_, err := New(Config{Identity: testenv.Identity(t), InMemory: true, AdminSocket: "admin", Listeners: unusable})
	require.Error(t, err)
	assert.NoFileExists(t, "admin")

	duringDrain := make(chan error, 1)
	n := start(t, Config{AdminSocket: "admin", Trace: &relay.Trace{Closed: func(relay.ConnInfo, *relay.Refusal) {
		_, err := adminsocket.Client{Socket: "admin"}.Sessions(t.Context(), admin.SessionQuery{})
		duringDrain <- err
	}}})
	login(t, wsURL(mount(t, "/", n.Handler())), testenv.Identity(t))
	require.NoError(t, n.Shutdown(testContext(t)))
	assert.NoError(t, <-duringDrain)
	assert.NoFileExists(t, "admin")
}
