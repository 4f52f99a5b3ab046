package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/policy"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// MeshOptions holds the arguments of sotto serve that concern other relays.
type MeshOptions struct {
	Peers, Connect   []string // each is URL or URL#KEY
	Admission        string   // open, closed or empty
	Allow            string
	Advertise        string
	PrivateAddresses bool
}

// meshSettings is the parsed form of MeshOptions.
type meshSettings struct {
	on, open  bool
	peers     []mesh.Peer
	connect   []string // addresses of the peers that may be private
	allow     string   // a file, or empty
	advertise string   // a URL, or empty
	private   bool
}

// parseMesh parses the options. open is the admission policy if they set none.
func parseMesh(o MeshOptions, open bool) (m meshSettings, err error) {
	m = meshSettings{allow: o.Allow, private: o.PrivateAddresses}
	m.open = open && m.allow == ""
	if o.Admission != "" {
		if m.open, err = choice("mesh", o.Admission, map[string]bool{"closed": false, "open": true}); err != nil {
			return m, err
		}
	}
	peers := map[string][]string{"peer": o.Peers, "connect": o.Connect}
	for _, flag := range []string{"peer", "connect"} {
		for _, raw := range peers[flag] {
			p, err := parsePeer(raw)
			switch {
			case err != nil:
				return m, fmt.Errorf("--%s: %w", flag, err)
			case flag == "connect":
				m.connect = append(m.connect, p.Address)
			case mesh.CheckAddress(p.Address, m.private) != nil:
				return m, fmt.Errorf("--peer %q is a private or loopback address; use --connect, or allow all of them with --mesh-private-addresses", p.Address)
			}
			m.peers = append(m.peers, p)
		}
	}
	if raw := o.Advertise; raw != "" {
		if m.advertise, err = parseMeshURL(raw); err != nil {
			return m, fmt.Errorf("--advertise: %w", err)
		}
	}
	m.on = m.open || o.Admission != "" || len(m.peers) > 0 || m.allow != "" || m.advertise != "" || m.private
	if m.open && m.allow != "" {
		return m, errors.New("--mesh-allow cannot be combined with --mesh open; remove one of them")
	}
	return m, nil
}

// parsePeer reads URL or URL#KEY.
func parsePeer(raw string) (mesh.Peer, error) {
	address, digits, pinned := strings.Cut(input.Token(raw), "#")
	address, err := parseMeshURL(address)
	if err != nil || !pinned {
		return mesh.Peer{Address: address}, err
	}
	key, err := input.Key(digits)
	if err != nil {
		return mesh.Peer{}, fmt.Errorf("invalid key after #: %w", err)
	}
	return mesh.ParsePeer(fmt.Sprintf("%s#%x", address, key))
}

// parseMeshURL reads the address of a relay. One that is valid keeps its spelling, because the
// mesh remembers keys by address.
func parseMeshURL(raw string) (string, error) {
	if mesh.CheckAddress(raw, true) == nil && raw == input.Token(raw) && strings.HasPrefix(raw, "ws") {
		return raw, nil
	}
	u, err := input.URL(raw)
	if err != nil {
		return "", err
	}
	if err := mesh.CheckAddress(u.String(), true); err != nil {
		return "", fmt.Errorf("expected a ws:// or wss:// URL that other relays can reach: %w", err)
	}
	return u.String(), nil
}

// dial implements mesh.Config.Dial. --connect makes the mesh accept private addresses, so dial
// keeps all other addresses, which strangers may have suggested, out of private networks.
func (m *meshSettings) dial(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error) {
	if !m.private && len(m.connect) > 0 && !slices.Contains(m.connect, address) {
		public := *d
		public.ControlContext = func(_ context.Context, _, resolved string, _ syscall.RawConn) error {
			return mesh.CheckAddress("ws://"+resolved, false)
		}
		d = &public
	}
	return ws.DialDirect(ctx, address, d)
}

// A keyFileAdmission is a mesh.Admission for the keys in a file.
type keyFileAdmission struct{ file *policy.KeyFile }

func (a keyFileAdmission) Admit(key crypto.PublicKey) bool {
	ok, _ := a.file.Known(context.Background(), key)
	return ok
}

// meshConfig returns the mesh's options, or nil if there is no mesh.
func (s *Service) meshConfig(res *resources) *mesh.Config {
	if !s.mesh.on {
		return nil
	}
	if slices.ContainsFunc(s.mesh.peers, func(p mesh.Peer) bool { return p.Key == nil }) {
		s.Log.Info("a peer without a key is trusted on first use; write URL#KEY to pin its key")
	}
	cfg := &mesh.Config{Peers: s.mesh.peers, PrivateAddresses: s.mesh.private || len(s.mesh.connect) > 0, Dial: s.mesh.dial}
	switch {
	case s.mesh.open:
		cfg.Admission = mesh.Open{}
		if s.preset.openMesh {
			cfg.AutoLink = new(mesh.AutoLink)
		}
		s.Log.Info("any relay may link with this one; restrict that with --mesh closed or --mesh-allow FILE")
	case res.relays != nil:
		cfg.Admission = keyFileAdmission{res.relays}
	}
	return cfg
}

// openAllowedRelays opens the file of relays that may link.
func (s *Service) openAllowedRelays(res *resources) error {
	if s.mesh.allow == "" {
		return nil
	}
	file, err := policy.OpenKeyFile(s.mesh.allow)
	if err != nil {
		return fmt.Errorf("--mesh-allow: %w", err)
	}
	res.relays = file
	res.reloaders = append(res.reloaders, func() error { _, err := file.Reload(); return err })
	return nil
}
