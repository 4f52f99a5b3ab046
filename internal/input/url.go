package input

import (
	"cmp"
	"errors"
	"net/netip"
	"net/url"
	"path"
	"strconv"
	"strings"
)

// schemes maps the accepted schemes to the ones that they stand for.
var schemes = map[string]string{
	"ws": "ws", "http": "ws", "wss": "wss", "https": "wss", "tcp": "tcp", "tls": "tls", "udp": "udp",
}

var defaultPorts = map[string]string{"ws": "80", "wss": "443"}

// URL parses the URL of a relay to connect to. The scheme of the result is ws, wss, tcp, tls or
// udp (http and https mean ws and wss), and its host is in lower case. The port, path, query and
// fragment are kept for the caller to judge.
//
// The scheme may be omitted for port 443 (wss) and loopback hosts (ws). Elsewhere a guess could
// turn off encryption.
func URL(s string) (*url.URL, error) {
	u, err := parseURL(s)
	if err != nil {
		return nil, err
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	switch {
	case u.Hostname() == "":
		return nil, errors.New("the URL has no host; expected a URL such as ws://127.0.0.1:8080")
	case u.Scheme != "":
	case u.Port() == "443":
		u.Scheme = "wss"
	case u.Hostname() == "localhost" || ip.IsLoopback():
		u.Scheme = "ws"
	default:
		return nil, errors.New("the URL has no scheme; start it with wss://, or with ws:// for a relay without TLS")
	}
	return u, nil
}

// ListenURL is like [URL] for an address to listen on: the host may be empty, and HOST:PORT
// always means ws://HOST:PORT.
func ListenURL(s string) (*url.URL, error) {
	u, err := parseURL(s)
	if err != nil {
		return nil, err
	}
	if u.Scheme == "" && u.Port() == "" {
		return nil, errMalformedURL
	}
	u.Scheme = cmp.Or(u.Scheme, "ws")
	return u, nil
}

var errMalformedURL = errors.New("invalid URL; expected SCHEME://HOST:PORT, such as ws://127.0.0.1:8080")

// parseURL leaves the scheme empty if s has none.
func parseURL(s string) (*url.URL, error) {
	s = Token(s)
	if !strings.Contains(s, "://") {
		if name, _, _ := strings.Cut(s, "/"); schemes[strings.ToLower(strings.TrimSuffix(name, ":"))] != "" {
			return nil, errMalformedURL // ws:/host or ws//host
		}
		s = "//" + s
	}
	u, err := url.Parse(s)
	switch {
	case err != nil, u.Opaque != "", strings.ContainsFunc(u.Host, IsSpace),
		strings.HasSuffix(u.Host, ":") && strings.HasPrefix(u.Path, "//"): // ws://https://host
		return nil, errMalformedURL
	case u.Scheme != "" && schemes[u.Scheme] == "":
		return nil, errors.New("unsupported URL scheme; use ws://, wss://, tcp:// or tls://")
	case u.User != nil:
		return nil, errors.New("the URL must not contain a user name or password")
	case strings.Count(u.Host, ":") > 1 && u.Host[0] != '[':
		return nil, errors.New("too many colons in the URL; write an IPv6 address in brackets, as in ws://[::1]:8080")
	}
	port := u.Port()
	if port != "" {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			return nil, errors.New("the port must not be greater than 65535")
		}
		port = strconv.FormatUint(n, 10)
	}
	host := strings.ToLower(u.Hostname())
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil {
		host = ip.String()
	}
	u.Scheme, u.Host = schemes[u.Scheme], joinHost(host, port)
	return u, nil
}

func joinHost(host, port string) string {
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	if port == "" {
		return host
	}
	return host + ":" + port
}

// CanonicalURL returns the same string for all spellings of one relay URL. It is for comparing,
// not for dialing. Beyond what [URL] normalizes, it ignores a default port, a dot after the host,
// percent-encoding, dot segments, extra slashes, an access token and the fragment. Text that is not
// a relay URL is returned unchanged.
func CanonicalURL(s string) string {
	u, err := URL(s)
	if err != nil {
		if u, err = parseURL(s); err != nil || u.Port() == "" {
			return s
		}
	}
	host, port := u.Hostname(), u.Port()
	if port == defaultPorts[u.Scheme] {
		port = ""
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	} else {
		host = cmp.Or(strings.TrimRight(host, "."), host)
	}
	if query, err := url.ParseQuery(u.RawQuery); err == nil {
		query.Del("access_token")
		u.RawQuery = query.Encode()
	}
	canonical := url.URL{
		Scheme: u.Scheme, Host: joinHost(host, port),
		Path: strings.TrimSuffix(path.Clean("/"+u.Path), "/"), RawQuery: u.RawQuery,
	}
	return strings.TrimPrefix(canonical.String(), "//")
}
