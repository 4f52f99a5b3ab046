package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

func TestPagesOfOtherHostsCannotUseACookieAtAnyEntrance(t *testing.T) {
	const other, login = "https://other.example", "session=secret"
	file := "/file/" + strings.Repeat("0", 32)
	entrances := []string{
		"POST /relay/store", "GET /relay/fetch", "POST /relay/ack", "GET /relay/stream", "GET " + file, "POST " + file,
	}
	for name, c := range map[string]struct {
		origins []string
		header  http.Header
		refused bool
	}{
		"a script":          {nil, http.Header{"Cookie": {login}, "Origin": {other}}, true},
		"an image":          {nil, http.Header{"Cookie": {login}, "Referer": {other + "/page?secret"}}, true},
		"a hidden page":     {nil, http.Header{"Cookie": {login}, "Sec-Fetch-Site": {"cross-site"}}, true},
		"a hidden sibling":  {nil, http.Header{"Cookie": {login}, "Sec-Fetch-Site": {"same-site"}}, true},
		"an unlisted page":  {[]string{"https://app.example"}, http.Header{"Cookie": {login}, "Origin": {other}}, true},
		"no cookie":         {[]string{"https://app.example"}, http.Header{"Origin": {other}}, false},
		"a program":         {nil, http.Header{"Cookie": {login}}, false},
		"the relay's page":  {nil, http.Header{"Cookie": {login}, "Origin": {"https://relay.example"}}, false},
		"its own image":     {nil, http.Header{"Cookie": {login}, "Sec-Fetch-Site": {"same-origin"}}, false},
		"a listed page":     {[]string{other}, http.Header{"Cookie": {login}, "Referer": {other + "/page"}}, false},
		"all pages, listed": {[]string{"*"}, http.Header{"Cookie": {login}, "Origin": {other}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log logBuffer
				var asked atomic.Int32
				count := func(context.Context, relay.ConnInfo) error { asked.Add(1); return nil }
				n := start(t, Config{
					Origins: c.origins, Contacts: mailbox.Open{}, PublicFileLinks: true,
					Policy: relay.Policy{Connect: count}, Logger: log.logger(),
				})
				request := func(entrance string) int {
					method, path, _ := strings.Cut(entrance, " ")
					r, answer := httptest.NewRequest(method, "https://relay.example"+path, nil), httptest.NewRecorder()
					r.Header = c.header.Clone()
					n.Handler().ServeHTTP(answer, r)
					return answer.Code
				}
				for _, entrance := range entrances {
					assert.Equal(t, c.refused, request(entrance) == http.StatusForbidden, entrance)
				}
				if !c.refused {
					assert.EqualValues(t, len(entrances), asked.Load())
					return
				}
				for _, entrance := range []string{"GET /brep", "GET /json", "GET /blind"} {
					assert.Equal(t, http.StatusForbidden, request(entrance), entrance)
					assert.Equal(t, http.StatusForbidden, request(entrance), entrance)
				}
				assert.Zero(t, asked.Load(), "no hook sees the login")
				assert.Equal(t, 5, strings.Count(log.String(), "list your own pages in Origins"), "once for each handler")
				assert.NotContains(t, log.String(), "secret")
			})
		})
	}
}
