package httpconn

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// escapedFragment matches the path of a link to one of the relay's pages in which a program has escaped the #.
var escapedFragment = regexp.MustCompile(`(?:^|/)(file|demo)(/?)%(?:25)*23(.*)$`)

// RestoreFragment redirects a browser that has opened a link with %23 for its # to the link as it was made, and reports
// whether it has. The redirect is relative, since a proxy may have stripped a prefix. The path has a secret, which must
// not be logged, cached or become a Referer.
func RestoreFragment(w http.ResponseWriter, r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead || WantsWebSocket(r) {
		return false
	}
	match := escapedFragment.FindStringSubmatch(r.URL.EscapedPath())
	if match == nil {
		return false
	}
	page, rest := match[1], match[3]
	fragment, _ := url.PathUnescape(rest)                            // an escaped path is valid
	if strings.HasPrefix(fragment, "add=") && r.URL.RawQuery != "" { // the end of a pairing string
		fragment += "?" + r.URL.RawQuery
	}
	up := strings.Repeat("../", strings.Count(match[2]+rest, "/"))
	header := w.Header()
	header.Set("Location", "./"+up+page+"/#"+(&url.URL{Fragment: fragment}).EscapedFragment())
	header.Set("Cache-Control", "no-store")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("X-Robots-Tag", "noindex, nofollow")
	w.WriteHeader(http.StatusFound)
	return true
}
