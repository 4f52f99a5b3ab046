package httpconn

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// AnyOrigin stands for every page in a list of origins.
const AnyOrigin = "*"

// ForeignCookie is the reason that goes with status 403 when [Origins.AdmitCookie] refuses a request.
const ForeignCookie = "a page of another host may not send cookies here; the relay's operator can list its origin"

// Origins decides which pages may use an HTTP entrance. It is safe for concurrent use.
type Origins struct {
	listed map[string]bool // nil if the list is empty
	hasAny bool
	log    *slog.Logger // may be nil
	logged atomic.Int64 // the time of the last warning, in minutes since 1970
}

// NewOrigins returns the Origins for a list of origins such as https://example.org, or AnyOrigin. Other entries match
// nothing. log may be nil.
func NewOrigins(list []string, log *slog.Logger) *Origins {
	o := &Origins{hasAny: slices.Contains(list, AnyOrigin), log: log}
	if len(list) > 0 {
		o.listed = make(map[string]bool)
	}
	for _, entry := range list {
		if origin, ok := normalOrigin(entry); ok {
			o.listed[origin] = true
		}
	}
	return o
}

// Excludes reports whether there is a list, and origin is not on it.
func (o *Origins) Excludes(origin string) bool { return o.listed != nil && !o.lists(origin) }

func (o *Origins) lists(origin string) bool {
	normal, _ := normalOrigin(origin)
	return o.hasAny || o.listed[normal]
}

// AdmitCookie reports whether r may be served. It returns false if a browser has sent r with a cookie, on behalf of a
// page that is on another host and is not listed. Middleware may treat the cookie as a login, and the page could then
// act as the user. At most one refusal a minute is logged.
func (o *Origins) AdmitCookie(r *http.Request) bool {
	if r.Header.Get("Cookie") == "" {
		return true
	}
	page := pageOf(r)
	if page == "" || o.lists(page) || isOwnPage(r, page) {
		return true
	}
	if minute := time.Now().Unix() / 60; o.logged.Swap(minute) != minute {
		cmp.Or(o.log, slog.Default()).Warn("refused a page of another host, because it could use a visitor's login by cookie",
			"origin", fmt.Sprintf("%.256s", page), "host", fmt.Sprintf("%.256s", r.Host),
			"remedy", "list your own pages in Origins, or with sotto serve --origin, or list * if no cookie is a login here; "+
				"a proxy must pass on Host, or set X-Forwarded-Host")
	}
	return false
}

// pageOf returns the origin of the page that has caused r. It returns "null" if the browser hides the origin, and "" if no other
// page has caused r. It also looks at other headers than Origin, which is missing from a GET for an image, a frame or a link.
func pageOf(r *http.Request) string {
	if origin := r.Header.Get("Origin"); origin != "" {
		return origin
	}
	site := r.Header.Get("Sec-Fetch-Site")
	if site == "same-origin" || site == "none" {
		return ""
	}
	if page, err := url.Parse(r.Referer()); err == nil && page.Host != "" {
		return page.Scheme + "://" + page.Host
	}
	if site != "" {
		return "null"
	}
	return ""
}

// isOwnPage reports whether origin has the host that r was sent to. It ignores ports, as cookies do. X-Forwarded-Host is
// believed even without a trusted proxy, because a page cannot add that header to a request that has another host's cookies.
func isOwnPage(r *http.Request, origin string) bool {
	page, err := url.Parse(origin)
	if err != nil || page.Hostname() == "" {
		return false
	}
	hosts := strings.Join(append([]string{r.Host}, r.Header.Values("X-Forwarded-Host")...), ",")
	for host := range strings.SplitSeq(hosts, ",") {
		own := url.URL{Host: strings.TrimSpace(host)}
		if strings.EqualFold(own.Hostname(), page.Hostname()) {
			return true
		}
	}
	return false
}

// normalOrigin returns an origin (RFC 6454, section 6.2) in lower case with its
// port.
func normalOrigin(s string) (string, bool) {
	u, err := url.Parse(s)
	if err != nil || u.Hostname() == "" || u.User != nil || u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", false
	}
	port := u.Port()
	if port == "" {
		switch u.Scheme {
		case "http":
			port = "80"
		case "https":
			port = "443"
		}
	}
	return u.Scheme + "://" + strings.ToLower(u.Hostname()) + ":" + port, true
}
