package main

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/internal/deadline"
)

// pages are what browsers see on a WebSocket listener.
type pages struct {
	page *page        // at /; may be nil
	demo http.Handler // may be nil
}

// before returns a handler that serves the pages, and passes all other requests to relay.
func (p pages) before(relay http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Upgrade") != "" || r.Method != http.MethodGet && r.Method != http.MethodHead:
			relay.ServeHTTP(w, r)
		case p.demo != nil && strings.HasPrefix(r.URL.Path+"/", demo.Path):
			p.demo.ServeHTTP(&progressWriter{ResponseWriter: w}, r)
		case r.URL.Path == "/" && p.page != nil:
			p.page.ServeHTTP(&progressWriter{ResponseWriter: w}, r)
		case r.URL.Path == "/" && p.demo != nil:
			http.Redirect(w, r, demo.Path, http.StatusFound)
		default:
			relay.ServeHTTP(w, r)
		}
	})
}

// responseTimeout is how long a response may make no progress.
const responseTimeout = 30 * time.Second

// A progressWriter renews the write deadline for each part of a response.
type progressWriter struct {
	http.ResponseWriter
	written int64
}

func (w *progressWriter) Write(b []byte) (total int, err error) {
	rc := http.NewResponseController(w.ResponseWriter)
	for part := range slices.Chunk(b, 16<<10) {
		_ = rc.SetWriteDeadline(time.Now().Add(deadline.Stretch(responseTimeout, w.written)))
		n, err := w.ResponseWriter.Write(part)
		total += n
		w.written += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
