package admin

import (
	"log/slog"
	"testing"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// FuzzQuestions checks that no question of another node causes a panic.
func FuzzQuestions(f *testing.F) {
	f.Add([]byte(`{"Sessions":{"Max":-1}}`))
	f.Add([]byte(`{"Kick":{"Target":{"Network":"::ffff:0:0/96"}}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
		defer srv.Close()
		a := New(Config{Server: srv})
		a.answerOtherNode(body)
	})
}
