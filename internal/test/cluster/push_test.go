//go:build (long || medium) && unix

package cluster

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// A key subscribes at one node, and the other pushes: as soon as it has heard of that, and after a restart.
func TestPushesAcrossNodes(t *testing.T) {
	testenv.Long(t)
	bodies := make(chan []byte, 16)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	}))
	defer service.Close()
	url := pgtest.Shared(t).URL()
	nodes := servetest.StartCluster(t, []string{url, url}, "--push-contact", "mailto:ops@example.org", "--push-allow", service.Listener.Addr().String())
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()

	ann, bob := servetest.Connect(t, testenv.Identity(t), balanced(0, nodes[:1])), servetest.Connect(t, testenv.Identity(t), balanced(1, nodes))
	group, err := ann.NewGroup(ctx)
	require.NoError(t, err)
	chat, err := history.Open(ctx, group, "chat", nil)
	require.NoError(t, err)
	link, err := group.NewLink(ctx, client.LinkOptions{})
	require.NoError(t, err)
	request, err := bob.JoinGroup(ctx, link, "Bob")
	require.NoError(t, err)
	joined, err := request.Wait(ctx)
	require.NoError(t, err)
	bobsChat, err := history.Open(ctx, joined, "chat", nil)
	require.NoError(t, err)
	require.NoError(t, push.Subscribe(ctx, bob.Client, push.Subscription{Endpoint: service.URL + "/secret", Logs: []*history.Log{bobsChat}}))
	require.NoError(t, bob.Close())
	servetest.Eventually(t, "the other node to know the subscription", func() bool {
		return strings.Contains(nodes[0].Scrape("/metrics"), "\nsotto_push_subscriptions 1\n")
	})
	next := func() *push.Message {
		for {
			select {
			case body := <-bodies:
				m, err := push.Open(bob.Client, body, bobsChat)
				require.NoError(t, err)
				if m.Letter != nil || m.Entry != nil { // the invitation pushes if it was not acknowledged
					return m
				}
			case <-ctx.Done():
				t.Fatal("no push has come")
			}
		}
	}

	_, err = ann.Send(ctx, bob.Key, client.Text("letter"))
	require.NoError(t, err)
	require.Equal(t, "letter", next().Letter.Text())
	nodes[0].End(syscall.SIGTERM)
	nodes[0].Start()
	require.NoError(t, chat.Append(ctx, []byte("entry")))
	require.Equal(t, "entry", string(next().Entry.Items[0]))
	for _, node := range nodes {
		require.NotContains(t, node.Stop(), "/secret")
	}
}
