package serve

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/internal/input"
)

// A preset holds the defaults that the clients of another system expect. The zero value holds
// sotto's own. docs/reference/presets.md describes them.
type preset struct {
	dialect string   // at the root of WebSocket listeners, and on streams that can speak it
	schemes []string // of the default listeners, which accept connections on all addresses
	port    string
	portEnv string // environment variable that overrides port

	// With --tls-cert, these listeners replace the above. The one with optionalPort is left out if that
	// port cannot be used.
	secure       []defaultListener
	optionalPort string

	sizeLimits []string // values of --limit
	rateLimits []string // values of --limit that --limits off lifts

	contacts string // the default of --contacts on a private relay; if set, a public relay requires the flag
	allowV1  bool   // default of --allow-v1
	openMesh bool   // any relay may link, peers introduce relays, and anybody may ask who is connected
}

type defaultListener struct{ scheme, port string }

var presets = map[string]preset{
	"merk": {
		dialect: "brep", schemes: []string{"ws"}, port: "8080", portEnv: "PORT", openMesh: true, allowV1: true,
		// A file of 100 MiB, with room for its name, keys and signatures.
		sizeLimits: []string{"brep-payload-bytes=101MiB", "brep-inbox-bytes=256MiB", "outbox-bytes=8MiB"},
		rateLimits: []string{"brep-byte-rate=64MiB", "brep-byte-burst=128MiB"},
	},
	"brainstorm": {
		dialect: "blind", schemes: []string{"ws"}, port: "7780",
		sizeLimits: []string{
			"blind-frame-bytes=16MiB", "blind-aliases=16384", "blind-alias-chain=256",
			"blind-outbox-messages=65536", "blind-outbox-bytes=128MiB", "control-bytes=4MiB",
		},
		rateLimits: []string{
			"blind-subscriptions=65536", "blind-rate=20000", "blind-burst=65536",
			"blind-byte-rate=32MiB", "blind-byte-burst=64MiB",
		},
	},
	"crow": {
		schemes: []string{"ws"}, port: "3001", contacts: "open",
		sizeLimits: []string{"mailbox-sender-blobs=10000"},
	},
	"nowwx7": {
		dialect: "json", schemes: []string{"ws", "tcp", "udp"}, port: "7700",
		secure:       []defaultListener{{"tls", "8443"}, {"wss", "8444"}, {"wss", "443"}, {"udp", "8445"}},
		optionalPort: "443",
	},
}

// parsePreset reads --preset. It runs before the steps of New that depend on it.
func (s *Service) parsePreset() (err error) {
	if name := s.Preset; name != "" {
		s.preset, err = choice("preset", name, presets)
	}
	s.contacts = s.preset.contacts
	if s.Contacts != nil {
		s.contacts = *s.Contacts
	}
	return err
}

// limits returns the preset's values of --limit, given the value of --limits.
func (p *preset) limits(all string) []string {
	if on, _ := input.Bool(all); !on {
		return p.sizeLimits
	}
	return slices.Concat(p.sizeLimits, p.rateLimits)
}

// listenURLs returns the values of --listen, or those that follow from the preset, the port and the certificate.
func (s *Service) listenURLs() (urls []string, err error) {
	cert, key, port := s.TLSCert, s.TLSKey, input.Unquote(s.Port)
	files := "?" + url.Values{"cert": {cert}, "key": {cmp.Or(key, cert)}}.Encode()
	switch {
	case cert == "" && key != "":
		return nil, errors.New("--tls-key requires --tls-cert")
	case cert == "":
		return s.plainURLs()
	case s.Listen != nil:
		return nil, errors.New("--tls-cert cannot be combined with --listen; add ?cert=FILE&key=FILE to its wss:// or tls:// URL")
	case s.preset.secure == nil:
		if urls, err = s.plainURLs(); err != nil {
			return nil, err
		}
		return []string{"wss" + strings.TrimPrefix(urls[0], "ws") + files}, nil // there is only one
	case port != "" && port != "0":
		return nil, errors.New("with --tls-cert, this preset has several ports, so --port can only be 0; use --listen to choose them")
	}
	s.optionalPort = s.preset.optionalPort
	for _, l := range s.preset.secure {
		address := l.scheme + "://:" + cmp.Or(port, l.port)
		if l.scheme != "udp" {
			address += files
		}
		urls = append(urls, address)
	}
	return urls, nil
}

// skipUnavailablePort drops the listener on the optional port if that is taken or privileged.
func (s *Service) skipUnavailablePort() {
	s.endpoints = slices.DeleteFunc(s.endpoints, func(e *endpoint) bool {
		if e.host != ":"+s.optionalPort || e.scheme == "stun" {
			return false
		}
		l, err := net.Listen("tcp", e.host)
		if err != nil {
			s.Log.Warn("not listening on one port of the preset; to use it, stop the program that has it, or grant CAP_NET_BIND_SERVICE", "err", err)
			return true
		}
		_ = l.Close()
		return false
	})
}

// plainURLs is listenURLs without --tls-cert.
func (s *Service) plainURLs() (urls []string, err error) {
	from, port := "--port", s.Port
	switch {
	case s.Listen != nil && port != "":
		return nil, errors.New("--port cannot be combined with --listen; put the port into the URL of --listen")
	case s.Listen != nil:
		return s.Listen, nil
	case port == "" && s.preset.schemes == nil:
		return []string{account.DefaultRelay}, nil
	case port == "" && s.preset.portEnv != "":
		from = "the environment variable " + s.preset.portEnv
		port, _ = s.Console.LookupEnv(s.preset.portEnv)
	}
	n, err := input.Int(cmp.Or(input.Unquote(port), s.preset.port))
	if err != nil || n < 0 || n > math.MaxUint16 {
		return nil, fmt.Errorf("%s must be a number from 0 to 65535, not %q", from, port)
	}
	if s.preset.schemes == nil {
		return []string{fmt.Sprintf("ws://127.0.0.1:%d", n)}, nil
	}
	for _, scheme := range s.preset.schemes {
		urls = append(urls, fmt.Sprintf("%s://:%d", scheme, n))
	}
	return urls, nil
}

// CheckPreset returns an error unless name is a preset or empty.
func CheckPreset(name string) error { return (&Service{Options: Options{Preset: name}}).parsePreset() }

// PresetNames returns the values of --preset.
func PresetNames() []string { return slices.Sorted(maps.Keys(presets)) }
