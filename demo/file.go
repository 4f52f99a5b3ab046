package demo

import (
	"net/http"
	"strings"

	"github.com/sotto-relay/sotto/internal/httpconn"
)

// FilePath is where FileHandler serves the download page, below any prefix.
const FilePath = "/file/"

// filePolicy is the download page's Content-Security-Policy. Unlike the demo's, it lets the page show nothing that it has received.
const filePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// FileHandler serves the page on which browsers download stored files (spec files.md, "The download page"), and passes
// requests for anything but the page and its assets to next. The page is at FilePath below any prefix, and expects the
// relay's brep dialect at /brep beside it. The handler is safe for concurrent use.
func FileHandler(next http.Handler) http.Handler {
	h := newHandler(FilePath, "dist/file", filePolicy)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpconn.RestoreFragment(w, r) {
			return
		}
		dir, name := splitPath(r)
		_, isAsset := h.files[name]
		if "/"+name+"/" != FilePath && !(strings.HasSuffix(dir, FilePath) && (isAsset || name == "")) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("X-Robots-Tag", "noindex, nofollow")
		h.ServeHTTP(w, r)
	})
}
