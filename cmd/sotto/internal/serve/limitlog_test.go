package serve

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

// TestLimitsAreLogged has three json clients each register and send a request twice, with
// "%" replaced by a number.
func TestLimitsAreLogged(t *testing.T) {
	alias := `{"t":"register","addr":"alias%","pubkey":"` + strings.Repeat("B", 42) + `A="}`
	send := `{"t":"send","to":"away","payload":"x","id":"%"}`
	for setting, request := range map[string]string{
		"json-connect-rate=1":       send,
		"json-message-bytes=40":     send,
		"json-name-bytes=1":         send,
		"json-aliases=1":            alias,
		"store-bytes=1":             send,
		"json-inbox-messages=1":     send,
		"json-inbox-sender-bytes=1": send,
		"json-rooms=1":              `{"t":"join_room","room":"r%"}`,
		"json-room-members=1":       `{"t":"join_room","room":"r"}`,
		"json-games=1":              `{"t":"find_match","game":"g%"}`,
		"json-subscriptions=1":      `{"t":"subscribe","topic":"t%"}`,
		"json-topic-levels=1":       `{"t":"subscribe","topic":"a/b"}`,
		"takeover-burst=1":          `{"t":"register","addr":"same"}`,
		"state-bytes=1":             alias,
	} {
		synctest.Test(t, func(t *testing.T) {
			l, err := ParseLimits("on", []string{setting})
			assert.NoError(t, err)
			var out strings.Builder
			log := slog.New(slog.NewTextHandler(&out, nil))
			srv := &relay.Server{
				Inbox: inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: l.storeBytes}), Limits: l.Relay,
				Logger: log, DescribeLimit: DescribeLimit,
			}
			for _, name := range []string{"aa", "bb", "cc"} {
				_, _ = srv.Dial(l.json).Write(transport.Text, [][]byte{
					[]byte(`{"t":"register","addr":"` + name + `"}`),
					[]byte(strings.ReplaceAll(request, "%", "1")), []byte(strings.ReplaceAll(request, "%", "2")),
				})
				synctest.Wait()
			}
			assert.NoError(t, srv.Close())
			name, _, _ := strings.Cut(setting, "=")
			assert.Regexp(t, "--limit "+name+`[ ";]`, out.String())
		})
	}
}

func TestLimitNames(t *testing.T) {
	for key, want := range map[limitKey]string{
		{"brep", "MessageBytes"}:    "brep-payload-bytes",
		{"brep", "PublicationRate"}: "brep-publication-rate",
		{"brep", "ReadyTimeout"}:    "handshake-timeout",
		{"json", "ControlBytes"}:    "control-bytes",
		{"blind", "KeyBytes"}:       "blind-key-bytes",
		{"mailbox", "MessageRate"}:  "mailbox-rate",
		{"", "Unready"}:             "unready-connections",
	} {
		name, _ := key.describe()
		assert.Equal(t, want, name)
	}
}

func TestRemedyKeepsShortFilters(t *testing.T) {
	_, remedy := limitKey{"brep", "Subscriptions"}.describe()
	assert.Contains(t, remedy, fmt.Sprint("--limit brep-short-filters=", brep.Dialect{}.Limits().ShortFilters))
}

// Raising either rate alone would make every publication count in full.
func TestRemedyKeepsTheChargeByRecipients(t *testing.T) {
	recipients := brep.Dialect{}.Limits().PublicationRecipients
	for _, limit := range []string{"MessageRate", "PublicationRate"} {
		_, remedy := limitKey{"brep", limit}.describe()
		assert.Contains(t, remedy, fmt.Sprint("--limit brep-publication-recipients=", recipients))
	}
}
