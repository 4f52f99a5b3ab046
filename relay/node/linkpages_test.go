package node

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/demo"
)

type linkMount struct{ pattern, strip, prefix string }

var linkMounts = []linkMount{
	{"/", "", ""},
	{"/sotto/", "", "/sotto"},
	{"/sotto/", "/sotto", "/sotto"},
	{"/sotto/", "/sotto/", "/sotto"},
	{"/relay/", "", "/relay"},
	{"/t/{tenant}/", "", "/t/blind"},
}

func TestLinksWithoutTheirPages(t *testing.T) {
	n := start(t, Config{})
	for _, c := range append(linkMounts, linkMount{"/demo/", "", "/demo"}) {
		base := mount(t, c.pattern, http.StripPrefix(c.strip, n.Handler())) + c.prefix
		for path, want := range map[string]string{
			"/demo/": `(?s)sotto group join LINK.*demo\.Handler`,
			"/file/": `(?s)sotto get LINK.*demo\.FileHandler`,
		} {
			status, body := get(t, base+path)
			assert.Equal(t, http.StatusNotFound, status, "%+v", c)
			assert.Regexp(t, want, body, "%+v", c)
		}
		_, body := get(t, base+"/")
		assert.Contains(t, body, "This is a sotto relay", "%+v", c)
	}
}

func TestMissingPageRunsNoScript(t *testing.T) {
	n := start(t, Config{Remedy: func(_, page string) string { return "<script>" + page }})
	w := httptest.NewRecorder()
	n.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/file/", nil))
	assert.Contains(t, w.Body.String(), "&lt;script&gt;download-page")
	assert.Contains(t, w.Header().Get("Content-Security-Policy"), "default-src 'none'")
}

func TestLinksWithTheirPages(t *testing.T) {
	n := start(t, Config{})
	for _, c := range linkMounts {
		mux := http.NewServeMux()
		mux.Handle(c.pattern, http.StripPrefix(c.strip, demo.FileHandler(n.Handler())))
		mux.Handle(c.pattern+"demo/", http.StripPrefix(c.strip, demo.Handler()))
		base := mount(t, "/", mux) + c.prefix
		for path, want := range map[string]string{"/demo/": "<title>sotto</title>", "/file/": "Download a file", "/healthz": "ok"} {
			status, body := get(t, base+path)
			assert.Equal(t, http.StatusOK, status, "%+v", c)
			assert.Contains(t, body, want, "%+v", c)
		}
	}
}
