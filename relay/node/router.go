package node

import (
	"net/http"
	"path"
	"strings"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/relay/internal/publicfiles"
)

// A router picks the handler of a request by the end of its path, so it need not know its prefix.
type router struct {
	dialects map[string]http.Handler // WebSocket handlers, by name
	root     string                  // the dialect of all other paths
	atRoot   http.Handler
	mailbox  http.Handler
	files    http.Handler // nil without public links
	health   http.Handler
	pages    map[string]http.Handler // see missingPages
}

const mailboxPath = "/relay/"

func (t *router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if httpconn.RestoreFragment(w, r) {
		return
	}
	p := "/" + strings.TrimPrefix(r.URL.Path, "/") // StripPrefix may have taken the slash
	if isMountPoint(r) {
		p = "/" // even if the prefix ends like one of the routes
	}
	last, mailboxAt := path.Base(p), strings.LastIndex(p, mailboxPath)
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	isRoot := p == "/" || p == forwardedPrefix(r)+"/"
	switch {
	case t.dialects[last] != nil:
		t.dialects[last].ServeHTTP(w, r)
	case httpconn.WantsWebSocket(r):
		t.atRoot.ServeHTTP(w, r)
	case isRead && (last == "healthz" || last == "readyz"):
		t.health.ServeHTTP(w, r)
	case isRead && !isRoot && t.pages[last] != nil: // before the mailbox, since the prefix may be /relay/
		t.pages[last].ServeHTTP(w, r)
	case t.files != nil && publicfiles.Matches(p):
		t.files.ServeHTTP(w, r)
	case mailboxAt >= 0:
		t.mailbox.ServeHTTP(w, forMailbox(r, p[mailboxAt:]))
	case isRead && isRoot:
		answer(w, http.StatusOK, "This is a sotto relay: connect with a WebSocket client that speaks "+t.root+".")
	default:
		t.atRoot.ServeHTTP(w, r) // which refuses a request that is no upgrade
	}
}

// isMountPoint reports whether r asks for exactly the prefix by which a ServeMux has routed it. It
// counts segments because the pattern may have wildcards.
func isMountPoint(r *http.Request) bool {
	target, _, _ := strings.Cut(r.RequestURI, "?")
	return strings.HasSuffix(r.Pattern, "/") && strings.HasSuffix(target, "/") &&
		strings.Count(r.Pattern, "/") == strings.Count(target, "/")
}

// forMailbox returns a copy of r with the path that the mailbox expects, and with the RequestURI
// that the client sent and signed.
func forMailbox(r *http.Request, path string) *http.Request {
	request, url := *r, *r.URL
	url.Path, url.RawPath = path, ""
	request.URL = &url
	request.RequestURI = strippedPrefix(r) + r.RequestURI
	return &request
}

// forwardedPrefix returns the path below which a proxy says that it serves the relay, or "".
func forwardedPrefix(r *http.Request) string {
	return strings.TrimSuffix(r.Header.Get("X-Forwarded-Prefix"), "/")
}

// strippedPrefix returns the forwarded prefix of a request for the mailbox, unless the path still
// begins with it. The header needs no trust: with a wrong prefix, the signature does not verify.
func strippedPrefix(r *http.Request) string {
	prefix := forwardedPrefix(r)
	target, _, _ := strings.Cut(r.RequestURI, "?")
	rest, begins := strings.CutPrefix(target, prefix)
	isPresent := begins && strings.HasPrefix(rest, "/") && strings.Contains(rest, mailboxPath)
	if isPresent || strings.Contains(prefix, "?") { // part of a signed query must not become the path
		return ""
	}
	return prefix
}
