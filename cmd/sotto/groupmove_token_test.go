//go:build long || medium

package main

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport/ws"
)

// runRecordingRelay starts an open relay that records the query and the headers of each request.
func runRecordingRelay(t *testing.T) (url string, requests *syncBuffer) {
	srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	upgrade := ws.Handler(srv.Speak(brep.Dialect{Identity: testenv.Identity(t), Logs: true}), nil)
	requests = new(syncBuffer)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(requests, r.URL, r.Header)
		upgrade.ServeHTTP(w, r)
	}))
	t.Cleanup(web.Close)
	t.Cleanup(func() { _ = srv.Close() })
	return "ws://" + web.Listener.Addr().String(), requests
}

func TestCredentialsDoNotFollowAGroup(t *testing.T) {
	t.Parallel()
	home(t)
	const secret = "only-for-the-former-relay"
	ann, bob, team := teamOfTwo(t)
	former := ann.env["SOTTO_RELAY"]
	url, requests := runRecordingRelay(t)
	ann.runs("group move team", url)

	isStopped := func(m *member, lines ...string) {
		t.Helper()
		for _, line := range lines {
			for _, flag := range []string{"--token=" + secret, "--header=X-Key: " + secret} {
				assert.Contains(t, m.exits(cli.ExitFailed, line, flag).errOut, "--relay "+url, line)
			}
		}
	}
	isStopped(bob, "post team -m lost", "read team")
	bob.runs("post team -m followed")
	isStopped(bob, "post team -m lost", "read team", "group members team", "group leave team", "group list")

	laptop := bob.otherMachine()
	laptop.runs("post team -m followed")
	isStopped(laptop, "post team -m lost")
	phone := bob.otherMachine()
	phone.runs("group join", team)
	isStopped(phone, "post team -m lost")

	followsWith := func(env environment) {
		t.Helper()
		for _, m := range []*member{bob.otherMachine(), bob.job()} {
			for name, value := range env {
				m.env[name] = value
			}
			m.runs("post team -m first")
			m.runs("read team --last 1")
			m.runs("group list")
		}
	}
	followsWith(environment{"SOTTO_TOKEN": secret, "SOTTO_HEADER": "X-Key: " + secret})
	followsWith(environment{"SOTTO_RELAY": former + "?access_token=" + secret})
	bob.runs("use --save-token --token", secret, former)
	followsWith(environment{})
	delete(bob.env, "SOTTO_RELAY")
	followsWith(environment{"SOTTO_TOKEN": secret})
	assert.NotContains(t, requests.String(), secret)

	bob.runs("post team -m named --token", secret, "--relay", url)
	assert.Contains(t, requests.String(), secret)
}
