package webhook

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// Besides HTTP statuses, a fakeServer can give these answers.
const (
	unreachable = -1
	silent      = -2
)

// A fakeServer takes the place of the network. It repeats its last answer.
type fakeServer struct {
	answers  []int
	requests []*http.Request
}

func (s *fakeServer) RoundTrip(r *http.Request) (*http.Response, error) {
	status := s.answers[min(len(s.requests), len(s.answers)-1)]
	s.requests = append(s.requests, r)
	switch status {
	case unreachable:
		return nil, errors.New("connection refused")
	case silent:
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: status, Header: http.Header{"Location": {"/elsewhere"}}, Body: http.NoBody}, nil
}

func newSender(t *testing.T, answers ...int) (*Sender, *fakeServer) {
	server, previous := &fakeServer{answers: answers}, http.DefaultTransport
	http.DefaultTransport = server
	t.Cleanup(func() { http.DefaultTransport = previous })
	id, err := crypto.GenerateIdentity()
	require.NoError(t, err)
	s, err := New("http://user:hidden@127.0.0.1:1/hidden?key=hidden", id)
	require.NoError(t, err)
	return s, server
}

func TestRequest(t *testing.T) {
	s, server := newSender(t, http.StatusNoContent)
	key := s.identity.Public()
	for recipient, want := range map[relay.Address]string{
		relay.KeyAddress(key):                             `"dialect":"brep","recipient":"` + key.String() + `"`,
		{Realm: relay.RealmMailbox, Name: string(key[:])}: `"dialect":"mailbox","recipient":"` + key.String() + `"`,
		{Realm: relay.RealmJSON, Name: `a"b`}:             `"dialect":"json","recipient":"a\"b"`,
	} {
		require.NoError(t, s.Wake(t.Context(), recipient))
		r := server.requests[len(server.requests)-1]
		body, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		assert.JSONEq(t, `{"type":"mail.waiting","relay":"`+key.String()+`",`+want+`}`, string(body))

		signature, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.Header.Get("Webhook-Signature"), "v1a,"))
		require.NoError(t, err)
		timestamp := r.Header.Get("Webhook-Timestamp")
		assert.True(t, ed25519.Verify(key[:], []byte(r.Header.Get("Webhook-Id")+"."+timestamp+"."+string(body)), signature))
		seconds, err := strconv.ParseInt(timestamp, 10, 64)
		require.NoError(t, err)
		assert.WithinDuration(t, time.Now(), time.Unix(seconds, 0), time.Minute)
	}
	assert.NotEqual(t, server.requests[0].Header.Get("Webhook-Id"), server.requests[1].Header.Get("Webhook-Id"))
}

func TestRetries(t *testing.T) {
	for _, c := range []struct {
		answers  []int
		requests int
		err      string
	}{
		{[]int{unreachable, silent, 429, 503, 200}, 5, ""},
		{[]int{500}, 5, "attempt 5: the server answers with status 500"},
		{[]int{unreachable}, 5, "connection refused"},
		{[]int{silent}, 5, "attempt 5"},
		{[]int{503, 404}, 2, "status 404"},
		{[]int{307}, 1, "redirects"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, server := newSender(t, c.answers...)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute) // as the server does
			defer cancel()
			start := time.Now()
			err := s.Wake(ctx, relay.Address{})
			if c.requests == attempts {
				assert.GreaterOrEqual(t, time.Since(start), 30*time.Second)
			}
			require.Len(t, server.requests, c.requests, c.answers)
			assert.Equal(t, server.requests[0].Header["Webhook-Id"], server.requests[c.requests-1].Header["Webhook-Id"])
			if c.err == "" {
				assert.NoError(t, err)
			} else if assert.ErrorContains(t, err, c.err) {
				assert.NotContains(t, err.Error(), "hidden")
			}
		})
	}
}
