package serve

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/metrics"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport/certs"
)

// An endpoint is a value of --listen or --stun.
type endpoint struct {
	scheme, host string   // host has a port
	dialect      string   // of a stream, or at the root path of a web server
	page         string   // a file, or empty
	cert, key    string   // likewise
	acme         []string // domains
	cache        string   // for ACME, or empty
	directory    string   // the URL of an ACME authority; empty means Let's Encrypt
	http         string   // the value of ?http=, or empty
	samePort     bool     // port 0 stands for the port that the first listener got
}

func (e *endpoint) String() string { return e.scheme + "://" + e.host }

func (e *endpoint) isWeb() bool { return e.scheme == "ws" || e.scheme == "wss" }

func (e *endpoint) isTLS() bool { return e.scheme == "wss" || e.scheme == "tls" }

// parameters returns the query parameters that a scheme accepts, or nil for an unknown scheme.
func parameters(scheme string) []string {
	switch scheme {
	case "ws":
		return []string{"root", "page"}
	case "wss":
		return []string{"root", "page", "cert", "key", "acme", "cache", "directory", "http"}
	case "tcp":
		return []string{"dialect"}
	case "tls":
		return []string{"dialect", "cert", "key", "acme", "cache", "directory"}
	case "udp":
		return []string{}
	}
	return nil
}

// dialectsOf returns the dialects that a scheme supports, the default first.
func dialectsOf(scheme string) []string {
	switch scheme {
	case "ws", "wss":
		return []string{"brep", "json", "blind"}
	case "tcp", "tls":
		return []string{"brep", "json"}
	}
	return []string{"json"}
}

// parseListen reads a value of --listen. The preferred dialect, if the scheme can speak it, is the
// default for ?root= and ?dialect=.
func parseListen(raw, preferred string) (*endpoint, error) {
	if strings.HasPrefix(raw, "stun:") {
		return nil, errors.New("--listen does not serve STUN; use --stun HOST:PORT")
	}
	u, err := input.ListenURL(raw)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	if u.Port() == "" || u.User != nil || u.Fragment != "" || u.Path != "" && u.Path != "/" {
		return nil, fmt.Errorf("--listen %q must have the form %s://HOST:PORT", u.Redacted(), u.Scheme)
	}
	if !slices.Contains(dialectsOf(u.Scheme), preferred) {
		preferred = dialectsOf(u.Scheme)[0]
	}
	known := parameters(u.Scheme)
	typed, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("--listen %s: parameters must have the form ?NAME=VALUE&NAME=VALUE", u)
	}
	query := make(url.Values)
	for name, values := range typed {
		name = input.Word(name)
		query[name] = append(query[name], values...)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		values := query[name]
		switch {
		case len(known) == 0:
			return nil, fmt.Errorf("--listen %s: %s:// takes nothing after a ?", u, u.Scheme)
		case !slices.Contains(known, name):
			return nil, fmt.Errorf("--listen %s: %s:// takes no ?%s=; the nearest is ?%s=", u, u.Scheme, name, input.Nearest(name, known))
		case slices.Contains(values, ""):
			return nil, fmt.Errorf("--listen %s: ?%s= has no value", u, name)
		case len(values) > 1 && name != "acme":
			return nil, fmt.Errorf("--listen %s: ?%s= is given more than once; keep one", u, name)
		case (name == "root" || name == "dialect") && !slices.Contains(dialectsOf(u.Scheme), input.Word(values[0])):
			return nil, fmt.Errorf("--listen %s: %s:// speaks %s, not %q", u, u.Scheme, strings.Join(dialectsOf(u.Scheme), ", "), values[0])
		}
	}
	e := &endpoint{
		scheme: u.Scheme, host: u.Host, page: query.Get("page"),
		dialect: input.Word(cmp.Or(query.Get("root"), query.Get("dialect"), preferred)),
		cert:    query.Get("cert"), key: query.Get("key"), acme: query["acme"], cache: query.Get("cache"),
		directory: query.Get("directory"), http: input.Word(query.Get("http")),
	}
	for _, path := range []*string{&e.page, &e.cert, &e.key, &e.cache} {
		if console.Exists(*path) { // such as an ACME cache in a directory named ~
			continue
		}
		if *path, err = input.Path(*path); err != nil {
			return nil, fmt.Errorf("--listen %s: %w", u, err)
		}
	}
	if err := e.checkTLS(); err != nil {
		return nil, fmt.Errorf("--listen %s: %w", u, err)
	}
	return e, nil
}

func (e *endpoint) checkTLS() error {
	hasFiles, hasACME := e.cert != "" || e.key != "", len(e.acme) > 0
	switch {
	case hasFiles && hasACME:
		return errors.New("?cert= and ?acme= cannot be combined; use one of them")
	case hasFiles && (e.cert == "" || e.key == ""):
		return errors.New("a certificate needs both ?cert=FILE and &key=FILE; in a shell, put the URL in quotes")
	case e.cache != "" && !hasACME:
		return errors.New("?cache= requires ?acme=")
	case e.http != "" && !hasACME:
		return errors.New("?http= requires ?acme=")
	case e.http != httpOff && checkHostPort("listen", e.http, "") != nil:
		return errors.New("?http= must be off or HOST:PORT, such as :80")
	case e.directory != "" && e.cache == "":
		return errors.New("?directory= requires ?acme= and a ?cache= of its own, so that the certificates of different authorities stay apart")
	case e.directory != "" && !isDirectoryURL(e.directory):
		return errors.New("?directory= must be the https:// URL of an ACME directory")
	case e.isTLS() && !hasFiles && !hasACME:
		return errors.New("TLS needs ?cert=FILE&key=FILE, or ?acme=DOMAIN")
	}
	for _, domain := range e.acme {
		if !strings.Contains(domain, ".") || strings.ContainsAny(domain, "*:/@ ") || net.ParseIP(domain) != nil {
			return fmt.Errorf("?acme=%s must be a domain name such as relay.example.org", domain)
		}
	}
	return nil
}

// isDirectoryURL reports whether raw is an HTTPS URL, or an HTTP URL of a loopback address.
func isDirectoryURL(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && u.Hostname() != "" && (u.Scheme == "https" || u.Scheme == "http" && net.ParseIP(u.Hostname()).IsLoopback())
}

// checkHostPort checks the value of a flag that is empty or an address to listen on.
func checkHostPort(flag, address, example string) error {
	if address == "" {
		return nil
	}
	_, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err == nil {
		_, err = url.Parse((&url.URL{Scheme: "tcp", Host: address}).String()) // checks the host's characters
	}
	if err != nil {
		return fmt.Errorf("--%s %q is not HOST:PORT, such as %s", flag, address, example)
	}
	return nil
}

// parseNetwork reads a trusted network: a prefix, or one address.
func parseNetwork(flag, raw string) (netip.Prefix, error) {
	raw = input.Token(raw)
	if a, err := netip.ParseAddr(raw); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
	}
	p, err := netip.ParsePrefix(raw)
	switch {
	case err != nil:
		return p, fmt.Errorf("--%s %q must be an IP address or a CIDR range such as 10.0.0.0/8", flag, raw)
	case p != p.Masked():
		return p, fmt.Errorf("--%s %s has host bits set; write %v, or an address", flag, raw, p.Masked())
	case p.Bits() == 0:
		return p, fmt.Errorf("--%s %s would trust every address; name only your own networks", flag, raw)
	}
	return p, nil
}

// loadListener loads the files of an endpoint, and adds them to those that SIGHUP reloads.
func (s *Service) loadListener(e *endpoint, res *resources) (l node.Listener, err error) {
	l = node.Listener{URL: (&url.URL{Scheme: e.scheme, Host: e.host}).String(), Dialect: e.dialect, SharePort: e.samePort}
	site := pages{demo: s.demo, fileLinks: s.FileLinks}
	if e.page != "" {
		if site.page, err = loadPage(e.page); err != nil {
			return l, err
		}
		res.reloaders = append(res.reloaders, site.page.reload)
	}
	if e.isWeb() {
		l.Middleware = site.before
	}
	l.TLS, err = s.loadTLS(e, res)
	return l, err
}

// loadTLS returns nil for an endpoint without TLS.
func (s *Service) loadTLS(e *endpoint, res *resources) (*tls.Config, error) {
	switch {
	case e.cert != "":
		files, err := certs.LoadFiles(e.cert, e.key, &certs.FilesOptions{Failed: func(err error) {
			s.Log.Error("cannot load the new certificate; the previous one stays in use until the files are corrected", "err", err)
		}})
		if err != nil {
			return nil, err
		}
		res.reloaders = append(res.reloaders, files.Reload)
		res.collectors = append(res.collectors, metrics.NewCertificate(e.cert, files.NotAfter))
		return files.Config(), nil
	case len(e.acme) > 0:
		dir := e.cache
		if dir == "" {
			cache, err := os.UserCacheDir()
			if err != nil {
				return nil, fmt.Errorf("%w; give ?cache= a directory", err)
			}
			dir = filepath.Join(cache, "sotto", "acme")
		}
		acme, err := certs.NewACME(certs.ACMEOptions{
			Hosts: e.acme, CacheDir: dir, AllowGroupAccess: true, DirectoryURL: e.directory, Logger: s.Log,
		})
		if err != nil {
			return nil, err
		}
		for _, host := range e.acme {
			res.collectors = append(res.collectors, metrics.NewCertificate(host, func() time.Time { return acme.NotAfter(host) }))
		}
		if _, port, _ := net.SplitHostPort(e.host); port != "443" {
			s.Log.Warn("the certificate authority connects to port 443; forward that port to this listener", "listener", e)
		}
		if e.plainAddress() != "" {
			res.plainSites = append(res.plainSites, plainSite{endpoint: e, acme: acme})
		}
		return acme.Config(), nil
	}
	return nil, nil
}

// demoURL returns an address of the demo page that a browser can open, given the URL that the
// endpoint is bound to.
func (e *endpoint) demoURL(bound string) string {
	host, _, _ := net.SplitHostPort(e.host)
	port := bound[strings.LastIndexByte(bound, ':')+1:]
	switch {
	case len(e.acme) > 0:
		return "https://" + e.acme[0] + demo.Path
	case host == "" || net.ParseIP(host).IsUnspecified():
		host = "localhost"
	}
	return strings.Replace(e.scheme, "ws", "http", 1) + "://" + net.JoinHostPort(host, port) + demo.Path
}
