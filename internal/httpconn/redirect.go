package httpconn

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"runtime"
)

// WithoutRedirects returns a copy of a client that returns a redirect as its response.
func WithoutRedirects(client *http.Client) *http.Client {
	c := *client
	c.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.Transport = redirectGuard{c.Transport}
	return &c
}

// A redirectGuard handles the redirects for which a Client does not call CheckRedirect.
type redirectGuard struct {
	next http.RoundTripper // nil for the default
}

func (g redirectGuard) RoundTrip(request *http.Request) (*http.Response, error) {
	if runtime.GOOS == "js" && g.next == nil { // the browser would follow them itself
		request = request.Clone(request.Context())
		request.Header.Set("js.fetch:redirect", "error")
	}
	response, err := cmp.Or(g.next, http.DefaultTransport).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if _, err := url.Parse(response.Header.Get("Location")); err != nil {
		response.Header.Del("Location") // the Client's error would quote all of it
	}
	return response, nil
}

// A RedirectError is a redirect that was not followed.
type RedirectError struct {
	// Origin and Path are the target, in printable ASCII and without what may be secret. They are empty if it is unknown.
	Origin, Path string
}

// maybeSecret matches an element of a path that is long enough for a token or a file's id, and whatever follows an
// unusual character, as in a query that lacks its question mark.
var maybeSecret = regexp.MustCompile(`[\w.~-]{16,}|[^\w.~/-].*`)

const maxShown = 200 // bytes of the origin, and of the path

// RedirectOf describes a response if it is a redirect, and otherwise returns nil.
func RedirectOf(response *http.Response) *RedirectError {
	if response.StatusCode/100 != 3 {
		return nil
	}
	to, err := response.Location()
	if err != nil || to.Host == "" {
		return &RedirectError{}
	}
	origin := (&url.URL{Scheme: to.Scheme, Host: to.Host}).String()
	path := maybeSecret.ReplaceAllString(to.EscapedPath(), "...")
	return &RedirectError{Origin: shorten(origin), Path: shorten(path)}
}

func shorten(text string) string {
	if len(text) > maxShown {
		return text[:maxShown] + "..."
	}
	return text
}

// Target returns the target for use in a sentence.
func (e *RedirectError) Target() string { return cmp.Or(e.Origin+e.Path, "an unknown address") }

func (e *RedirectError) Error() string {
	return "the server redirects to " + e.Target() + ", and redirects are not followed"
}
