// Package demo serves sotto's messenger: a page for browsers with end-to-end encrypted chats,
// groups and files, on several devices. It also has public rooms and games.
//
// The page is a program in src, on the client of sdk/js. What build makes of it is in
// dist, which is embedded. It loads nothing from elsewhere, and connects only to the relay
// that serves it, whose brep dialect it expects at /brep beside Path, and to the relays
// given to NewHandler.
//
// The package also has the page on which browsers download stored files; see FileHandler.
package demo

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/httpconn"
)

// Path is where a Handler expects to be, below any prefix.
const Path = "/demo/"

//go:embed dist
var dist embed.FS

// policy is the Content-Security-Policy: what is ours, images, video and audio that the user was sent,
// and no script that is made of text. The one Trusted Types policy names the service worker.
// The verb stands for the allowed relays.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src %s; img-src 'self' data: blob:; " +
	"media-src blob:; manifest-src 'self'; worker-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types worker"

// Handler serves the page at Path below any prefix, and is for any number of goroutines. Other
// paths are not found. All links and redirects are relative, so a proxy may strip the prefix.
func Handler() http.Handler {
	h, _ := NewHandler() // only a relay's URL can be invalid
	return h
}

// NewHandler is like Handler, but the page also offers the given relays and may connect
// to them. Each is a ws, wss, http or https URL of a brep endpoint, with a DNS name or
// an IPv4 address. Its origin (scheme, host and port) is added to the page's
// Content-Security-Policy. The URLs are public: every visitor can read them.
func NewHandler(relays ...string) (http.Handler, error) {
	sources, urls := []string{"'self'"}, []string{}
	for _, relay := range relays {
		u, err := parseRelay(relay)
		if err != nil {
			return nil, fmt.Errorf("demo: %w", err)
		}
		urls = append(urls, u.String())
		if origin := u.Scheme + "://" + u.Host; !slices.Contains(sources, origin) {
			sources = append(sources, origin)
		}
	}
	list, _ := json.Marshal(urls) // strings always encode
	h := newHandler(Path, "dist", fmt.Sprintf(policy, strings.Join(sources, " ")))
	h.files["relays.json"] = newFile(list)
	return h, nil
}

// A handler serves the files of one page.
type handler struct {
	path   string
	policy string
	files  map[string]file // by name below path
}

func newHandler(path, dir, policy string) *handler {
	h := &handler{path: path, policy: policy, files: make(map[string]file)}
	entries, _ := dist.ReadDir(dir) // what is embedded can be read
	for _, e := range entries {
		if content, err := dist.ReadFile(dir + "/" + e.Name()); err == nil { // not a directory
			h.files[e.Name()] = newFile(content)
		}
	}
	return h
}

type file struct {
	content []byte
	etag    string
	gzipped func() []byte // compresses on its first call; see compress
}

func newFile(content []byte) file {
	sum := sha256.Sum256(content)
	return file{
		content: content,
		etag:    base64.RawURLEncoding.EncodeToString(sum[:]),
		gzipped: sync.OnceValue(func() []byte { return compress(content) }),
	}
}

// splitPath splits the path of a request, whose first slash http.StripPrefix may have taken.
func splitPath(r *http.Request) (dir, name string) {
	return path.Split("/" + strings.TrimPrefix(r.URL.Path, "/"))
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "method not allowed; use GET or HEAD", http.StatusMethodNotAllowed)
		return
	}
	if httpconn.RestoreFragment(w, r) {
		return
	}
	dir, name := splitPath(r)
	if "/"+name+"/" == h.path {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Location", "."+h.path) // http.Redirect would make it absolute
		w.WriteHeader(http.StatusFound)
		return
	}
	if name == "" {
		name = "index.html"
	}
	f, ok := h.files[name]
	if !ok || !strings.HasSuffix(dir, h.path) {
		http.NotFound(w, r)
		return
	}
	header := w.Header()
	header.Set("Content-Security-Policy", h.policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Permissions-Policy", "camera=(), geolocation=(), microphone=()")
	header.Set("Cache-Control", "no-cache") // ask again, since a relay may be another version
	header.Add("Vary", "Accept-Encoding")
	content, etag := f.content, f.etag
	hasKnownType := mime.TypeByExtension(path.Ext(name)) != "" // or ServeContent would guess it from the compressed bytes
	if acceptsGzip(r) && r.Header.Get("Range") == "" && hasKnownType && f.gzipped() != nil {
		content = f.gzipped()
		etag += "-gzip"
		header.Set("Content-Encoding", "gzip")
	}
	header.Set("ETag", `"`+etag+`"`)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
