package admin

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// FuzzRequests checks that no request of a client, and no question of another node, causes a panic.
func FuzzRequests(f *testing.F) {
	f.Add([]byte(`{"Version":1,"Sessions":{"Max":-1}}`))
	f.Add([]byte(`{"Version":1,"Kick":{"Target":{"Network":"::ffff:0:0/96"}}}`))
	f.Add([]byte(`{"Target":{"Address":{"Realm":1,"Name":"short"}},"Duration":1}`))
	f.Add([]byte(`{"Realm":2,"Hex":"ff"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
		defer srv.Close()
		a := New(Config{Server: srv})
		a.answerOtherNode(body)
		handler := a.handler()
		for _, name := range []string{"sessions", "kick", "ban", "unban", "bans", "inboxes", "messages", "purge", "sample", "backup"} {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, pathPrefix+name, bytes.NewReader(body)))
			assert.Contains(t, []int{http.StatusOK, http.StatusBadRequest, http.StatusUnprocessableEntity}, w.Code)
		}
	})
}
