//go:build long

package main

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// TestModule runs the Python tests against a relay with default limits on messages.
func TestModule(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	name := needPython(ctx, t)
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	srv.Limits.Dialects = map[string]relay.DialectLimits{"json": {ConnectRate: 1000}} // the tests connect in quick succession
	srv.Policy.Send = func(_ context.Context, m relay.SendInfo) error {
		if m.Size > 2000 { // gives the tests a way to be refused
			return errors.New("refused")
		}
		return nil
	}
	defer srv.Close()

	cmd := exec.CommandContext(ctx, name, "-B", "-m", "unittest", "-v")
	cmd.Env = append(os.Environ(), "RELAY_CA="+string(ca), "SOTTO_PYTHON_KEYS=off")
	for _, medium := range []string{"TCP", "TLS"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		cmd.Env = append(cmd.Env, fmt.Sprintf("RELAY_%s=%d", medium, l.Addr().(*net.TCPAddr).Port))
		if medium == "TLS" {
			l = tls.NewListener(l, &tls.Config{Certificates: web.TLS.Certificates})
		}
		go func() { _ = srv.Serve(tcp.NewListener(l, jsonmsg.Framing{}, nil), jsonmsg.Dialect{}) }()
	}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
