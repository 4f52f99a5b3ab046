package serve

import (
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseListen(t *testing.T) {
	for raw, want := range map[string]endpoint{
		"ws://127.0.0.1:0":                           {scheme: "ws", host: "127.0.0.1:0", dialect: "brep"},
		"ws://:80/?root=brep&page=a%2Cb.html":        {scheme: "ws", host: ":80", dialect: "brep", page: "a,b.html"},
		"wss://[::1]:443?cert=a&key=b":               {scheme: "wss", host: "[::1]:443", dialect: "brep", cert: "a", key: "b"},
		"wss://:443?acme=a.b&acme=c.d&cache=e":       {scheme: "wss", host: ":443", dialect: "brep", acme: []string{"a.b", "c.d"}, cache: "e"},
		"tcp://localhost:1?dialect=brep":             {scheme: "tcp", host: "localhost:1", dialect: "brep"},
		"tls://localhost:1?cert=a&key=b":             {scheme: "tls", host: "localhost:1", dialect: "brep", cert: "a", key: "b"},
		"tcp://localhost:1?dialect=json":             {scheme: "tcp", host: "localhost:1", dialect: "json"},
		"ws://localhost:1?root=blind":                {scheme: "ws", host: "localhost:1", dialect: "blind"},
		"udp://:9":                                   {scheme: "udp", host: ":9", dialect: "json"},
		"tls://localhost:1?acme=a.b&dialect=brep":    {scheme: "tls", host: "localhost:1", dialect: "brep", acme: []string{"a.b"}},
		"WSS://localhost:1?page=p&key=../k&cert=%3F": {scheme: "wss", host: "localhost:1", dialect: "brep", page: "p", cert: "?", key: "../k"},
	} {
		e, err := parseListen(raw, "")
		require.NoError(t, err, raw)
		assert.Equal(t, &want, e, raw)
	}
}

func TestParseProxy(t *testing.T) {
	for raw, want := range map[string]string{
		"10.0.0.0/8": "10.0.0.0/8", "10.1.2.3": "10.1.2.3/32", "fd00::/8": "fd00::/8", "::1": "::1/128", "::ffff:10.1.2.3": "10.1.2.3/32",
	} {
		p, err := parseNetwork("trusted-proxy", raw)
		require.NoError(t, err, raw)
		assert.Equal(t, netip.MustParsePrefix(want), p)
	}
}

func TestInvalidDirectory(t *testing.T) {
	for query, want := range map[string]string{
		"directory=https://ca.example/":        "a ?cache= of its own",
		"cache=c&directory=http://ca.example/": "must be the https:// URL",
		"http=80":                              "?http= must be off or HOST:PORT",
		"cache=c&directory=staging":            "must be the https:// URL",
	} {
		_, err := parseListen("wss://:443?acme=relay.example&"+query, "")
		assert.ErrorContains(t, err, want)
	}
}

func TestLiteralCacheStaysInUse(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("~/certs", 0o700))
	e, err := parseListen("wss://127.0.0.1:443?acme=relay.example&cache=~/certs", "")
	require.NoError(t, err)
	assert.Equal(t, "~/certs", e.cache)
}

func TestPlainAddress(t *testing.T) {
	for raw, want := range map[string]string{
		"wss://:443?acme=a.b":             ":80",
		"wss://[::1]:443?acme=a.b":        "[::1]:80",
		"wss://:443?acme=a.b&http=OFF":    "",
		"wss://:8443?acme=a.b":            "",
		"wss://:8443?acme=a.b&http=:8080": ":8080",
		"tls://:443?acme=a.b":             "",
	} {
		e, err := parseListen(raw, "")
		require.NoError(t, err, raw)
		assert.Equal(t, want, e.plainAddress(), raw)
	}
}
