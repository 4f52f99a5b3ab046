//go:build (long || medium) && unix

package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// A released node keeps the subscription without a device, and leaves those of devices alone.
func TestReleasedNodeBesidePushes(t *testing.T) {
	t.Parallel()
	compat.Each(t, []string{"b8e068f6"}, func(t *testing.T, released string) {
		paths := make(chan string, 16)
		service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { paths <- r.URL.Path }))
		defer service.Close()
		identity := filepath.Join(t.TempDir(), "identity")
		require.NoError(t, testenv.Identity(t).Save(identity))
		args := []string{
			"--identity", identity, "--cluster", pgtest.New(t, nil).URL(),
			"--push-contact", "mailto:ops@example.org", "--push-allow", service.Listener.Addr().String(),
		}
		old, current := servetest.ServeWith(t, released, args...), servetest.Serve(t, args...)
		alice := testenv.Identity(t)

		subscribe := func(at *servetest.Process, path string) {
			c := device(t, alice, at, true)
			require.NoError(t, push.Subscribe(t.Context(), c, push.Subscription{Endpoint: service.URL + path}))
			require.NoError(t, c.Close())
		}
		await := func(at *servetest.Process, subscriptions int) {
			servetest.Eventually(t, "the node to know the subscriptions", func() bool {
				return strings.Contains(at.Scrape("/metrics"), fmt.Sprintf("\nsotto_push_subscriptions %d\n", subscriptions))
			})
		}
		reachesFrom := func(at *servetest.Process, want ...string) {
			_, err := device(t, testenv.Identity(t), at, false).Send(t.Context(), alice.Public(), client.Text("letter"))
			require.NoError(t, err)
			var got []string
			for range want {
				select {
				case path := <-paths:
					got = append(got, path)
				case <-time.After(servetest.Patience):
					t.Fatalf("only %q have got a push", got)
				}
			}
			require.ElementsMatch(t, want, got)
		}

		subscribe(current, "/phone")
		subscribe(old, "/tablet")
		subscribe(current, "/laptop")
		await(old, 1)
		await(current, 3)
		reachesFrom(old, "/tablet")
		reachesFrom(current, "/phone", "/laptop", "/tablet")

		require.NoError(t, push.Unsubscribe(t.Context(), device(t, alice, old, false)))
		await(current, 2)
		require.NotContains(t, old.Stop(), "cannot read a push subscription")
		reachesFrom(current, "/phone", "/laptop")
	})
}
