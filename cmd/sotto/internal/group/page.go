package group

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/httpconn"
)

// pageWait is how long the relay may take to say whether it has the page of a link.
const pageWait = 3 * time.Second

// checkPage warns if a link that leads to the relay's own demo will not open in a browser.
func (s *session) checkPage(ctx context.Context, link string) {
	const remedy = "a browser needs a ws:// or wss:// relay that runs with --demo, or another copy of the demo given with --page"
	page, err := url.Parse(link)
	if err != nil || !s.account.IsWeb() {
		s.Console.Warnf("the link works only with sotto group join; %s", remedy)
		return
	}
	s.account.Watchdog.Allow(pageWait + s.Timeout)
	ctx, cancel := context.WithTimeout(ctx, pageWait)
	defer cancel()
	response, err := s.account.Get(ctx, url.URL{Path: page.Path}, http.Header{}) // without the link's secret
	switch {
	case err == nil && response.StatusCode/100 == 3:
		target := httpconn.RedirectOf(response).Target()
		s.Console.Warnf("cannot tell whether the link opens in a browser, because its page redirects to %s; %s", target, remedy)
	case err != nil:
		s.Console.Warnf("cannot tell whether the link opens in a browser; %s", remedy)
	case response.StatusCode != http.StatusOK || !strings.HasPrefix(response.Header.Get("Content-Type"), "text/html"):
		s.Console.Warnf("the link works only with sotto group join; %s", remedy)
	}
}
