//go:build (long || medium) && unix

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
)

func TestServePushes(t *testing.T) {
	t.Parallel()
	bodies := make(chan []byte, 1)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	}))
	defer service.Close()
	r := runRelay(t, "--push-contact", "mailto:ops@localhost", "--push-allow", service.Listener.Addr().String(),
		"--limit", "push-bytes=8KiB", "--metrics", "127.0.0.1:0")
	_, found := doctor(t, r.url)
	assert.Equal(t, "ok", found["push"].Status)

	ann, bob := fileClient(t, r.url), fileClient(t, r.url)
	require.NoError(t, push.Subscribe(t.Context(), bob, push.Subscription{Endpoint: service.URL}))
	bob.Close()
	_, err := ann.Send(t.Context(), bob.Key(), client.Text("hello"))
	require.NoError(t, err)
	m, err := push.Open(bob, <-bodies)
	require.NoError(t, err)
	assert.Equal(t, "hello", m.Letter.Text())

	_, found = doctor(t, r.url)
	assert.Contains(t, found["push"].Advice, "push-bytes")
	response, err := http.Get(r.ready.Metrics)
	require.NoError(t, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	assert.Contains(t, string(metrics), "\nsotto_push_subscriptions 1\n")
	assert.Contains(t, string(metrics), "\nsotto_pushes_total{result=\"failed\"} 0\n")
}

func TestServeRefusesBadPushFlags(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"such as mailto:":         {"--push-contact", "ops@example.org"},
		"must be HOST:PORT":       {"--push-contact", "mailto:ops@example.org", "--push-allow", "http://host"},
		"requires --push-contact": {"--push-allow", "host:80"},
		"requires --wake-url":     {"--wake-entries"},
	} {
		got := sotto(t, append([]string{"serve", "--memory", "--port", "0"}, args...)...)
		assert.NotZero(t, got.code)
		assert.Contains(t, got.errOut, want)
	}
}
