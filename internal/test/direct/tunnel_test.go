//go:build (long || medium) && linux

package direct

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/internal/testenv/sshtest"
)

const chunkSize = 64 << 10

// randomData returns endless bytes that depend on the test's seed.
func randomData(t *testing.T) io.Reader {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], testenv.Rand(t).Uint64())
	return rand.NewChaCha8(seed)
}

// A tunnel leads from a client's standard input to an echo behind sotto expose, and back to its output.
type tunnel struct {
	*world
	expose, client *process
	data           io.Reader
}

// expose lets client reach a target that serve handles. It returns the command line of sotto connect.
func (w *world) expose(server, client *user, serve func(net.Conn)) (expose *process, connect []string) {
	target := listen(w.t, server.Host, "127.0.0.1:0")
	go func() {
		for {
			conn, err := target.Accept()
			if err != nil {
				return
			}
			stop := context.AfterFunc(w.t.Context(), func() { _ = conn.Close() })
			serve(conn)
			stop()
			_ = conn.Close()
		}
	}()
	expose = server.start(server.commandLine("expose", "echo", target.Addr().String(), "--allow", client.address(), "--relay", w.url, "--json")...)
	var announced struct{ Address string }
	require.NoError(w.t, json.NewDecoder(expose.stdout).Decode(&announced))
	return expose, client.commandLine("connect", announced.Address, "echo", "--relay", w.url)
}

func (w *world) tunnel(server, client *user) *tunnel {
	expose, connect := w.expose(server, client, func(conn net.Conn) { _, _ = io.Copy(conn, conn) })
	return &tunnel{w, expose, client.start(connect...), randomData(w.t)}
}

// sshTunnel is like tunnel with OpenSSH as the client, and sotto connect as its proxy command.
func (w *world) sshTunnel(server, client *user) *tunnel {
	expose, connect := w.expose(server, client, func(conn net.Conn) { _ = sshtest.Serve(conn) }) // ssh reports failures
	proxy := servetest.Tool(w.t, "setpriv") + " --pdeathsig KILL " + strings.Join(connect, " ")  // so that it ends with ssh
	ssh := client.start(servetest.Tool(w.t, "ssh"), "-F", "none", "-o", "ProxyCommand="+proxy,
		"-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "box", "cat")
	return &tunnel{w, expose, ssh, randomData(w.t)}
}

// echoWhile sends chunks without a pause while more returns true, and compares what comes back.
func (tu *tunnel) echoWhile(more func(sent int) bool) error {
	chunks := make(chan []byte, 1024)
	go func() {
		defer close(chunks)
		for sent := 0; more(sent); sent += chunkSize {
			chunk := make([]byte, chunkSize)
			_, _ = tu.data.Read(chunk) // never fails
			chunks <- chunk
			if _, err := tu.client.stdin.Write(chunk); err != nil {
				return // reading this chunk fails too
			}
		}
	}()
	echo := make([]byte, chunkSize)
	for chunk := range chunks {
		if _, err := io.ReadFull(tu.client.stdout, echo); err != nil {
			return fmt.Errorf("reading the echo: %w", err)
		}
		if !bytes.Equal(chunk, echo) {
			return errors.New("the echo differs from what was sent")
		}
	}
	return nil
}

const probeSize = 1 << 20

func (tu *tunnel) probe() error { return tu.echoWhile(func(sent int) bool { return sent < probeSize }) }

// relayedShare echoes a probe, and returns the fraction of it that went through the relay.
func (tu *tunnel) relayedShare() float64 {
	return float64(tu.relayedDuring(func() { require.NoError(tu.t, tu.probe()) })) / (2 * probeSize)
}

// awaitDirect waits until both sides have reported a path, and data bypasses the relay. A path that a
// busy machine starves is closed, and comes back later.
func (tu *tunnel) awaitDirect() {
	tu.t.Helper()
	tu.client.await(saysDirect)
	tu.expose.await(saysDirect)
	servetest.Eventually(tu.t, "data bypasses the relay", func() bool {
		if tu.relayedShare() < 0.05 {
			return true
		}
		time.Sleep(500 * time.Millisecond)
		return false
	})
}

// requireRelayed checks that data goes through the relay, and that no side has reported a path.
func (tu *tunnel) requireRelayed() {
	tu.t.Helper()
	require.GreaterOrEqual(tu.t, tu.relayedShare(), 1.0)
	require.NotContains(tu.t, tu.client.log()+tu.expose.log(), saysDirect)
}

// finish ends the input, and returns how the client exits.
func (tu *tunnel) finish() error {
	_ = tu.client.stdin.Close()
	if extra, err := io.Copy(io.Discard, tu.client.stdout); extra > 0 || err != nil {
		return fmt.Errorf("%d bytes follow the echo (%v)", extra, err)
	}
	return tu.client.cmd.Wait()
}
