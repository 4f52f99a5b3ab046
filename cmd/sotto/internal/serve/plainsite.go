package serve

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/sotto-relay/sotto/transport/certs"
)

const (
	httpOff = "off" // as the value of ?http=

	plainConnections = 256             // at a time, so that strangers cannot use up the relay's descriptors there
	plainTimeout     = 5 * time.Second // for a request, and for its response
)

// A plainSite is the HTTP server beside a listener with ACME. It redirects browsers to HTTPS, and answers the
// authority's challenges.
type plainSite struct {
	endpoint *endpoint
	acme     *certs.ACME
}

// plainAddress returns where the plainSite of an endpoint with ACME listens, or "" if it has none. If the endpoint's
// port is not 443, the machine probably has another web server, whose port 80 must not be taken.
func (e *endpoint) plainAddress() string {
	host, port, _ := net.SplitHostPort(e.host)
	switch {
	case e.http == httpOff:
		return ""
	case e.http == "" && e.isWeb() && port == "443":
		return net.JoinHostPort(host, "80")
	}
	return e.http
}

// servePlainSites serves the sites until stop is called. It only warns if a port is unavailable, because the relay
// works without it.
func (s *Service) servePlainSites(sites []plainSite) (stop func()) {
	var servers []*http.Server
	var serving sync.WaitGroup
	for _, site := range sites {
		listener, err := net.Listen("tcp", site.endpoint.plainAddress())
		if err != nil {
			s.Log.Warn("cannot redirect http:// to https://; free the port, or add &http=off to --listen if that is intended",
				"listener", site.endpoint, "err", err)
			continue
		}
		server := &http.Server{
			Handler:        site.acme.HTTPHandler(),
			ReadTimeout:    plainTimeout,
			WriteTimeout:   plainTimeout,
			MaxHeaderBytes: 16 << 10,
			ErrorLog:       slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
		}
		server.SetKeepAlivesEnabled(false)
		servers = append(servers, server)
		s.Log.Info("redirecting to https", "address", listener.Addr())
		serving.Go(func() {
			err := server.Serve(netutil.LimitListener(listener, plainConnections))
			if !errors.Is(err, http.ErrServerClosed) {
				s.Log.Warn("http:// is no longer redirected to https://; restart the relay", "err", err)
			}
		})
	}
	return func() {
		for _, server := range servers {
			_ = server.Close()
		}
		serving.Wait()
	}
}
