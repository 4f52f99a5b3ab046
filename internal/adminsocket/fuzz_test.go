package adminsocket

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// FuzzRequests checks that no request of a client causes a panic.
func FuzzRequests(f *testing.F) {
	f.Add([]byte(`{"Max":-1}`))
	f.Add([]byte(`{"Network":"::ffff:0:0/96"}`))
	f.Add([]byte(`{"Target":{"Address":{"Realm":1,"Name":"short"}},"Duration":1}`))
	f.Add([]byte(`{"Realm":2,"Hex":"ff"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
		defer srv.Close()
		handler := newHandler(admin.New(admin.Config{Server: srv}))
		for _, name := range []string{"sessions", "kick", "ban", "unban", "bans", "inboxes", "messages", "purge", "sample", "backup"} {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, pathPrefix+name, bytes.NewReader(body)))
			assert.Contains(t, []int{http.StatusOK, http.StatusBadRequest, http.StatusUnprocessableEntity}, w.Code)
		}
	})
}
