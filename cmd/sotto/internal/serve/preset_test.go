package serve

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestPresetListeners(t *testing.T) {
	for _, c := range []struct {
		envPort string
		options Options
		want    string
	}{
		{"9", Options{}, "ws://127.0.0.1:8080 brep"},
		{"", Options{Port: "5"}, "ws://127.0.0.1:5 brep"},
		{"", Options{Preset: "MERK"}, "ws://:8080 brep"},
		{"9", Options{Preset: "merk"}, "ws://:9 brep"},
		{"9", Options{Preset: "merk", Port: "5"}, "ws://:5 brep"},
		{"9", Options{Preset: "merk", Listen: []string{"localhost:5"}}, "ws://localhost:5 brep"},
		{"9", Options{Preset: "brainstorm"}, "ws://:7780 blind"},
		{"", Options{Preset: "brainstorm", Listen: []string{"HTTP://:5?Root=JSON", "tcp://:6"}}, "ws://:5 json, tcp://:6 brep"},
		{"", Options{Preset: "crow", Contacts: new("open")}, "ws://:3001 brep"},
		{"", Options{Preset: "brainstorm", Listen: []string{"ws://localhost:5"}}, "ws://localhost:5 blind"},
		{"", Options{Preset: "nowwx7"}, "ws://:7700 json, tcp://:7700 json, udp://:7700 json"},
		{"", Options{Preset: "nowwx7", TLSCert: "c", TLSKey: "k"}, "tls://:8443 json, wss://:8444 json, wss://:443 json, udp://:8445 json"},
		{"", Options{Preset: "merk", TLSCert: "c"}, "wss://:8080 brep"},
		{"", Options{TLSCert: "c"}, "wss://127.0.0.1:8080 brep"},
		{"", Options{TLSKey: "k"}, "--tls-key requires --tls-cert"},
		{"", Options{TLSCert: "c", Listen: []string{"ws://:6"}}, "--tls-cert cannot be combined with --listen; add ?cert=FILE&key=FILE to its wss:// or tls:// URL"},
		{"", Options{Preset: "nowwx7", TLSCert: "c", Port: "5"}, "with --tls-cert, this preset has several ports, so --port can only be 0; use --listen to choose them"},
		{"", Options{Port: "5", Listen: []string{"ws://:6"}}, "--port cannot be combined with --listen; put the port into the URL of --listen"},
		{"x", Options{Preset: "merk"}, `the environment variable PORT must be a number from 0 to 65535, not "x"`},
		{"", Options{Preset: "x"}, `--preset must be brainstorm or crow or merk or nowwx7, not "x"`},
	} {
		s, err := newService(map[string]string{"PORT": c.envPort}, c.options)
		if err != nil {
			assert.EqualError(t, err, c.want)
			continue
		}
		var got []string
		for _, e := range s.endpoints {
			got = append(got, e.String()+" "+e.dialect)
		}
		assert.Equal(t, c.want, strings.Join(got, ", "))
	}
}

func TestOptionsOverridePreset(t *testing.T) {
	key := testenv.Identity(t).String()
	s, err := newService(nil, Options{
		Preset: "merk", Limits: "OFF", Limit: []string{"brep-payload-bytes=1MB", "BREP_INBOX_TTL=7d"}, Origins: []string{"HTTPS://Example.org/"},
		Mesh: MeshOptions{Admission: "Closed", Advertise: "https://a.example", Peers: []string{"https://B.example#" + strings.ToUpper(key)}},
	})
	require.NoError(t, err)
	assert.Equal(t, 1<<20, s.limits.brepPayload)
	assert.Equal(t, 7*24*time.Hour, s.limits.dialects["brep"].InboxTTL)
	assert.Zero(t, s.limits.dialects["brep"].ByteRate)
	assert.False(t, s.mesh.open || s.presence)
	peer := s.mesh.peers[0]
	assert.Equal(t, []string{"https://example.org", "wss://a.example", "wss://b.example", key},
		[]string{s.origins[0], s.mesh.advertise, peer.Address, peer.Key.String()})

	s, err = newService(nil, Options{Preset: "crow", Contacts: new("file")})
	require.NoError(t, err)
	assert.Equal(t, "file", s.contacts)
}

func TestOptionalPortIsSkipped(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	_, taken, _ := net.SplitHostPort(l.Addr().String())
	s := &Service{Options: Options{Log: slog.New(slog.DiscardHandler)}, optionalPort: taken, endpoints: []*endpoint{{host: ":" + taken}, {host: ":0"}}}
	s.skipUnavailablePort()
	assert.Equal(t, []*endpoint{{host: ":0"}}, s.endpoints)
}

func TestConnectExemptsOnlyItsRelay(t *testing.T) {
	m := meshSettings{connect: []string{"ws://" + testenv.FreeAddress(t)}}
	_, err := m.dial(t.Context(), "ws://"+testenv.FreeAddress(t), new(net.Dialer))
	assert.ErrorContains(t, err, "private network")
}
