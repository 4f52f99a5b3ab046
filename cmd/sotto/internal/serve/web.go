package serve

import (
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/httpconn"
)

// pages are what browsers see on a WebSocket listener.
type pages struct {
	page      *page        // at /; may be nil
	demo      http.Handler // may be nil
	fileLinks bool
}

// before returns a handler that serves the pages, and passes all other requests to relay. Like
// the relay's routes, the pages are found below any prefix.
func (p pages) before(relay http.Handler) http.Handler {
	var site http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpconn.RestoreFragment(w, r) {
			return
		}
		dir, _ := path.Split(r.URL.Path)
		switch {
		case p.demo != nil && (strings.HasSuffix(dir, demo.Path) || strings.HasSuffix(r.URL.Path+"/", demo.Path)):
			p.demo.ServeHTTP(w, r)
		case p.page != nil && isRoot(r.URL.Path):
			p.page.ServeHTTP(w, r)
		case p.demo != nil && isRoot(r.URL.Path) && !isFileLink(r): // the relay explains such a link
			w.Header().Set("Location", "."+demo.Path) // http.Redirect would make it absolute
			w.WriteHeader(http.StatusFound)
		default:
			relay.ServeHTTP(w.(*progressWriter).ResponseWriter, r) // the relay sets its own deadlines
		}
	})
	if p.fileLinks {
		site = demo.FileHandler(site)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpconn.WantsWebSocket(r) || r.Method != http.MethodGet && r.Method != http.MethodHead {
			relay.ServeHTTP(w, r)
		} else {
			site.ServeHTTP(&progressWriter{ResponseWriter: w}, r)
		}
	})
}

// isFileLink reports whether r asks for the download page, and not for the root of a relay whose prefix ends like it.
func isFileLink(r *http.Request) bool {
	prefix := strings.TrimSuffix(r.Header.Get("X-Forwarded-Prefix"), "/")
	return strings.HasSuffix(r.URL.Path, demo.FilePath) && r.URL.Path != prefix+"/"
}

// isRoot reports whether a path may be the relay's root below some prefix.
func isRoot(p string) bool {
	routes := append(dialectsOf("ws"), "healthz", "readyz")
	return strings.HasSuffix(p, "/") && !slices.Contains(routes, path.Base(p))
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
