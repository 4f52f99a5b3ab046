//go:build long || medium

package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestWrongScheme(t *testing.T) {
	t.Parallel()
	home(t)
	plain, secure := httptest.NewServer(http.NotFoundHandler()), httptest.NewTLSServer(http.NotFoundHandler())
	defer plain.Close()
	defer secure.Close()
	nginx := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<html>\r\n<head><title>400 The plain HTTP request was sent to HTTPS port</title></head>", http.StatusBadRequest)
	}))
	defer nginx.Close()
	host := func(s *httptest.Server) string { return s.Listener.Addr().String() }
	for _, c := range []struct{ url, want string }{
		{host(secure), "use wss:// instead of ws://"},
		{"ws://" + host(nginx), "use wss:// instead of ws://"},
		{"wss://" + host(plain), "does not speak TLS, so use ws://"},
		{"tls://" + host(plain), "does not speak TLS, so use ws://"},
	} {
		for _, command := range []string{"pub news hi --relay ", "doctor "} {
			got := sotto(t, strings.Fields(command+c.url)...)
			assert.Equal(t, cli.ExitFailed, got.code, command+c.url)
			assert.Contains(t, got.out+got.errOut, c.want, command+c.url)
			assert.NotContains(t, got.out+got.errOut, "proxy", command+c.url)
		}
	}
}

func TestNoChallenge(t *testing.T) {
	t.Parallel()
	home(t)
	cert := newCert(t, t.TempDir(), "relay", time.Hour)
	r := runRelay(t, "--listen", "wss://127.0.0.1:0"+cert.params())
	impatient := httptest.NewUnstartedServer(http.NotFoundHandler())
	impatient.Config.ReadHeaderTimeout = time.Millisecond
	impatient.Start()
	t.Cleanup(impatient.Close)
	for _, c := range []struct{ name, args, want string }{
		{"tcp", "tcp" + strings.TrimPrefix(r.ready.Listeners[0].URL, "ws"), "use ws://"},
		{"tls", "tls" + strings.TrimPrefix(r.url, "wss") + " --ca " + cert.cert, "use wss://"},
		{"closed", "tcp://" + impatient.Listener.Addr().String(), "use ws://"},
	} {
		for _, command := range []string{"pub a b --relay ", "mesh peers --relay ", "doctor "} {
			t.Run(command+c.name, func(t *testing.T) {
				t.Parallel()
				var got result // a busy machine may need longer to connect
				for timeout := 200 * time.Millisecond; timeout < wait && !strings.Contains(got.out+got.errOut, "sent no challenge"); timeout *= 4 {
					got = sotto(t, strings.Fields(command+c.args+" --timeout "+timeout.String())...)
				}
				assert.Equal(t, cli.ExitFailed, got.code)
				assert.Regexp(t, "sent no challenge.*"+c.want, got.out+got.errOut)
				assert.NotContains(t, got.errOut, "may still have arrived")
			})
		}
	}
}

func TestDoctorTakesRelaySetting(t *testing.T) {
	t.Parallel()
	home(t)
	named, other := testenv.FreeAddress(t), "ws://"+testenv.FreeAddress(t)
	for args, env := range map[string]string{"": named, "--relay " + named: other, named: other} {
		got := sottoIn(t, "", environment{"SOTTO_RELAY": env}, strings.Fields("doctor "+args)...)
		assert.Contains(t, got.out, named, "%s: %s", args, got.errOut)
	}
	assert.Contains(t, sotto(t, "doctor", "--relay", other, named).errOut, "not both")
}
