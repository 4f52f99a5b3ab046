package serve

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// Options holds the arguments of sotto serve. Each field is named after its flag, whose help
// describes it. Strings are empty and pointers nil if the flag is not set.
type Options struct {
	Console *console.Console
	Log     *slog.Logger
	Version string

	// Listeners.
	Preset, Port    string
	Listen          []string // nil for those of Preset and Port
	TLSCert, TLSKey string
	Demo            bool
	DemoRelays      []string
	FileLinks       bool
	PublicFileLinks bool
	Origins         []string
	TrustedProxies  []string
	ProxyProtocol   bool
	STUN            string
	UDPTrusted      []string
	Keepalive       time.Duration

	// Storage.
	Data       string
	Memory     bool
	Files      string // a URL
	Quarantine bool
	Identity   string
	Cluster    Cluster

	// Dialects.
	Contacts                          *string // a file, or "open"
	ContactsStrict                    bool
	BrepInUse, JSONInUse, BlindRotate string
	JSONRequireProof                  bool
	NoLogs                            bool
	RequireV2                         bool
	AllowV1                           *bool
	ForgetV2                          []string
	PresenceQueries                   *bool
	SealedOnly                        bool
	Audit                             string

	Access *access.Config // nil for a public relay
	Guests bool
	Mesh   MeshOptions
	Limits string   // on or off
	Limit  []string // each is NAME=VALUE

	// Operation.
	ReadyFile, AdminSocket  string
	Metrics                 string
	Drain                   time.Duration
	WakeURL, WakeSecretFile string // the URL may contain a secret
	WakeForEntries          bool
	Push                    webpush.Options
}

// A Service is a relay whose options have been checked.
type Service struct {
	Options
	preset               preset
	hasDefaultData       bool // Data was not given
	endpoints            []*endpoint
	optionalPort         string       // of a default listener that the relay can do without, or empty
	demo                 http.Handler // nil without --demo
	origins              []string
	proxies, udpTrusted  []netip.Prefix
	contacts             string // a file, "open", or empty
	brepInUse, jsonInUse relay.InUse
	rotate               blind.RotatePolicy
	forgetV2             []crypto.PublicKey
	presence             bool // clients may ask who is connected
	limits               *Limits
	mesh                 meshSettings
	onReady              func(*Readiness) // may be nil
}

// New checks the options, and creates nothing. Its errors are due to wrong usage.
func New(o Options) (*Service, error) {
	s := &Service{Options: o}
	if s.Keepalive != 0 && (s.Keepalive < time.Second || s.Keepalive > 30*time.Second) {
		return nil, errors.New("--keepalive must be between 1s and 30s")
	}
	steps := []func() error{
		s.parsePreset, s.parseDialects, s.checkCluster, s.parseForgetV2, s.parseDemo, s.checkFiles, s.parseListeners,
		s.parseAdmission, s.checkPublic,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
	}
	if s.Drain < 0 {
		return nil, errors.New("--drain must not be negative")
	}
	return s, nil
}

// parseDialects parses the limits, the dialects' policies and the mesh.
func (s *Service) parseDialects() (err error) {
	all := s.Limits
	if s.limits, err = ParseLimits(all, slices.Concat(s.preset.limits(all), s.Limit)); err != nil {
		return err
	}
	inUse := map[string]relay.InUse{"takeover": relay.TakeOver, "reject": relay.Reject, "share": relay.Share}
	if s.jsonInUse, err = choice("json-in-use", s.JSONInUse, inUse); err != nil {
		return err
	}
	if s.brepInUse, err = choice("brep-in-use", s.BrepInUse, inUse); err != nil {
		return err
	}
	if s.rotate, err = choice("blind-rotate", s.BlindRotate, map[string]blind.RotatePolicy{
		"open": blind.RotateOpen, "subscriber": blind.RotateSubscriber,
	}); err != nil {
		return err
	}
	s.mesh, err = parseMesh(s.Mesh, s.preset.openMesh && s.Access == nil)
	if err == nil && s.mesh.open && s.Access != nil {
		return errors.New("a private relay cannot have --mesh open, because any stranger's relay could link with it; name the relays with --peer or --mesh-allow")
	}
	s.presence = s.preset.openMesh && s.mesh.open
	if s.PresenceQueries != nil {
		s.presence = *s.PresenceQueries
	}
	return err
}

func (s *Service) parseForgetV2() error {
	for _, raw := range s.ForgetV2 {
		key, err := account.ParseKey(raw)
		if err != nil {
			return fmt.Errorf("--forget-v2: %w", err)
		}
		s.forgetV2 = append(s.forgetV2, key)
	}
	if s.RequireV2 && len(s.forgetV2) > 0 {
		return errors.New("--forget-v2 cannot be combined with --require-v2; remove one of them")
	}
	return nil
}

func (s *Service) parseDemo() (err error) {
	var relays []string
	for _, raw := range s.DemoRelays {
		u, err := input.URL(raw)
		if err != nil {
			return fmt.Errorf("--demo-relay: %w", err)
		}
		relays = append(relays, u.String())
	}
	if !s.Demo {
		if len(relays) > 0 {
			return errors.New("--demo-relay requires --demo")
		}
		return nil
	}
	if s.demo, err = demo.NewHandler(relays...); err != nil {
		return fmt.Errorf("--demo-relay: %w", err)
	}
	return nil
}

// checkFiles checks the options that name files against each other.
func (s *Service) checkFiles() error {
	if _, err := os.Stat(s.contacts); err != nil && input.Word(s.contacts) == "open" {
		s.contacts = "open" // a file named OPEN remains a list of contacts
	}
	switch {
	case s.WakeSecretFile != "" && s.WakeURL == "":
		return errors.New("--wake-secret-file requires --wake-url")
	case s.WakeForEntries && s.WakeURL == "":
		return errors.New("--wake-entries requires --wake-url")
	case len(s.Push.Allow) > 0 && s.Push.Contact == "":
		return errors.New("--push-allow requires --push-contact")
	case s.PublicFileLinks && s.limits.noFiles:
		return errors.New("--public-file-links cannot be combined with --limit file-ttl=0, which turns files off")
	case s.PublicFileLinks && s.Cluster.URL != "" && s.Files == "":
		return errors.New("--public-file-links requires --files s3://BUCKET in a cluster, which otherwise has no stored files")
	case s.FileLinks && s.limits.noFiles:
		return errors.New("--file-links cannot be combined with --limit file-ttl=0, which turns files off")
	case s.FileLinks && s.Cluster.URL != "" && s.Files == "":
		return errors.New("--file-links requires --files s3://BUCKET in a cluster, which otherwise has no stored files")
	case s.Memory && (s.Data != "" || s.Cluster.URL != ""):
		return errors.New("--memory cannot be combined with --data or --cluster; use only one of them")
	case s.Memory && s.Files != "":
		return errors.New("--files cannot be combined with --memory, because a restart would lose the records of the files")
	case s.Quarantine && !s.usesDisk():
		return errors.New("--quarantine applies to a store on disk, so it cannot be combined with --memory or --cluster")
	case s.Memory && (s.limits.storeMessages > 0 || s.limits.storeReserve > 0):
		return errors.New("--limit store-messages and store-reserve-bytes do not apply with --memory; use store-bytes")
	case s.ContactsStrict && s.contacts == "":
		return errors.New("--contacts-strict requires --contacts FILE or --contacts open")
	}
	return nil
}

func (s *Service) parseListeners() error {
	if err := cmp.Or(checkHostPort("metrics", s.Metrics, "127.0.0.1:9090"), checkHostPort("stun", s.STUN, ":3478")); err != nil {
		return err
	}
	urls, err := s.listenURLs()
	if err != nil {
		return err
	}
	for _, raw := range urls {
		e, err := parseListen(raw, s.preset.dialect)
		if err != nil {
			return err
		}
		e.samePort = s.Listen == nil
		s.endpoints = append(s.endpoints, e)
	}
	if len(s.endpoints) == 0 {
		return errors.New("--listen is empty: give it a URL such as " + account.DefaultRelay)
	}
	if s.STUN != "" {
		s.endpoints = append(s.endpoints, &endpoint{scheme: "stun", host: s.STUN})
	}
	return nil
}

// parseAdmission parses the allowed origins and the trusted networks.
func (s *Service) parseAdmission() error {
	for _, raw := range s.Origins {
		o, err := parseOrigin(raw)
		if err != nil {
			return err
		}
		s.origins = append(s.origins, o...)
	}
	if s.origins == nil && s.Preset != "" { // the original servers let any page connect
		s.origins = []string{httpconn.AnyOrigin}
	}
	for _, raw := range s.TrustedProxies {
		prefix, err := parseNetwork("trusted-proxy", raw)
		if err != nil {
			return err
		}
		s.proxies = append(s.proxies, prefix)
	}
	for _, raw := range s.UDPTrusted {
		prefix, err := parseNetwork("udp-trusted", raw)
		if err != nil {
			return err
		}
		s.udpTrusted = append(s.udpTrusted, prefix)
	}
	if s.ProxyProtocol && len(s.proxies) == 0 {
		return errors.New("--proxy-protocol requires --trusted-proxy")
	}
	return nil
}

// choice parses the value of a flag with a fixed set of values.
func choice[T any](flag, value string, of map[string]T) (T, error) {
	v, ok := of[input.Word(value)]
	if !ok {
		return v, fmt.Errorf("--%s must be %s, not %q", flag, strings.Join(slices.Sorted(maps.Keys(of)), " or "), value)
	}
	return v, nil
}

// parseOrigin reads a value of --origin; a host stands for pages over HTTP and
// HTTPS on their usual ports.
func parseOrigin(raw string) ([]string, error) {
	raw = strings.TrimSuffix(strings.ToLower(input.Token(raw)), "/")
	if raw == httpconn.AnyOrigin {
		return []string{raw}, nil
	}
	u, err := url.Parse(raw)
	if err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && *u == (url.URL{Scheme: u.Scheme, Host: u.Host}) && !strings.Contains(raw, "*") {
		return []string{raw}, nil
	}
	u, err = url.Parse("https://" + raw)
	if err != nil || u.Hostname() == "" || *u != (url.URL{Scheme: "https", Host: u.Host}) || strings.Contains(raw, "*") {
		return nil, fmt.Errorf("--origin %q is neither a host nor an origin such as https://example.org:8443; "+
			"--origin '*' allows every page", raw)
	}
	return []string{"https://" + raw, "http://" + raw}, nil
}
