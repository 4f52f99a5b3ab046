//go:build long || medium

package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sshtest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A tunnelRig is a relay at which Bob exposes a target to Ann, as the service "test".
type tunnelRig struct {
	t              *testing.T
	url            string
	ann, bob       environment
	annKey, bobKey string
	target         *net.TCPListener
	exposed        *running
}

func newTunnelRig(t *testing.T) *tunnelRig {
	home(t)
	return tunnelRigAt(t, runRelay(t).url)
}

func tunnelRigAt(t *testing.T, url string) *tunnelRig {
	target, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	t.Cleanup(func() { target.Close() })
	r := &tunnelRig{t: t, url: url, target: target}
	r.ann, r.annKey = r.user()
	r.bob, r.bobKey = r.user()
	r.exposed = r.expose("test", "--allow", r.annKey)
	return r
}

func (r *tunnelRig) user() (environment, string) {
	file, key := person(r.t)
	// connect must ignore SOTTO_LISTEN, which is meant for serve.
	return environment{"SOTTO_IDENTITY": file, "SOTTO_RELAY": r.url, "SOTTO_LISTEN": "127.0.0.1:0"}, key
}

func (r *tunnelRig) expose(service string, flags ...string) *running {
	e := startIn(r.t, r.bob, append([]string{"expose", service, r.target.Addr().String()}, flags...)...)
	e.wants(&e.out, r.bobKey)
	return e
}

// accept returns the target's end of the next connection.
func (r *tunnelRig) accept() *net.TCPConn {
	require.NoError(r.t, r.target.SetDeadline(time.Now().Add(wait)))
	conn, err := r.target.AcceptTCP()
	require.NoError(r.t, err)
	return r.limit(conn)
}

func (r *tunnelRig) limit(conn *net.TCPConn) *net.TCPConn {
	require.NoError(r.t, conn.SetDeadline(time.Now().Add(wait)))
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

// listen starts connect --listen, and returns a function that connects to its port.
func (r *tunnelRig) listen(service string, flags ...string) (*running, func() *net.TCPConn) {
	c := startIn(r.t, r.ann, append([]string{"connect", r.bobKey, service, "--listen", "0", "--json"}, flags...)...)
	c.wants(&c.out, "\n")
	var ready struct{ Listen string }
	require.NoError(r.t, json.Unmarshal([]byte(c.out.String()), &ready))
	require.Regexp(r.t, `^127\.0\.0\.1:`, ready.Listen)
	return c, func() *net.TCPConn {
		conn, err := net.Dial("tcp", ready.Listen)
		require.NoError(r.t, err)
		return r.limit(conn.(*net.TCPConn))
	}
}

// stdio starts connect, and returns it with the way to its standard input.
func (r *tunnelRig) stdio(flags ...string) (*running, io.WriteCloser) {
	stdin, w := io.Pipe()
	r.t.Cleanup(func() { w.Close() })
	return startWith(r.t, stdin, r.ann, append([]string{"connect", r.bobKey, "test"}, flags...)...), w
}

// A proxyCommand is connect in a process of its own, with pipes as ssh sets them up.
type proxyCommand struct {
	net.Conn // nil; an SSH client needs only the methods below
	in, out  *os.File
	process  *os.Process
	exit     func() (code int, stderr string)
}

func (r *tunnelRig) proxyCommand(flags ...string) *proxyCommand {
	t := r.t
	cmd := process(t, t.TempDir(), nil, append([]string{"connect", r.bobKey, "test", "--relay", r.url, "--identity", r.ann["SOTTO_IDENTITY"]}, flags...)...)
	stdin, in, err := os.Pipe()
	require.NoError(t, err)
	out, stdout, err := os.Pipe()
	require.NoError(t, err)
	cmd.Stdin, cmd.Stdout = stdin, stdout
	require.NoError(t, cmd.Start())
	stdin.Close()
	stdout.Close()
	if !onWindows { // whose pipes have no deadlines
		require.NoError(t, out.SetDeadline(time.Now().Add(wait)))
	}
	p := &proxyCommand{in: in, out: out, process: cmd.Process, exit: sync.OnceValues(func() (int, string) {
		_ = cmd.Wait()
		return cmd.ProcessState.ExitCode(), cmd.Stderr.(*bytes.Buffer).String()
	})}
	t.Cleanup(func() {
		in.Close()
		out.Close()
		p.exit()
	})
	return p
}

func (p *proxyCommand) Read(b []byte) (int, error) { return p.out.Read(b) }

func (p *proxyCommand) Write(b []byte) (int, error) { return p.in.Write(b) }

func (p *proxyCommand) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// Close leaves the output open, since an SSH server may still be sending when its client has finished.
func (p *proxyCommand) Close() error { return p.in.Close() }

// passes checks that text gets from one end of a connection to the other.
func passes(t *testing.T, from io.Writer, to io.Reader, text string) {
	t.Helper()
	_, err := io.WriteString(from, text)
	require.NoError(t, err)
	got := make([]byte, len(text))
	_, err = io.ReadFull(to, got)
	require.NoError(t, err)
	require.Equal(t, text, string(got))
}

func endsWith(t *testing.T, r io.Reader, want []byte) {
	t.Helper()
	got, err := io.ReadAll(r)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got), "got %d bytes, which differ from the %d sent", len(got), len(want))
}

func isReset(t *testing.T, conn net.Conn) {
	t.Helper()
	_, err := io.ReadAll(conn)
	require.ErrorIs(t, err, connectionReset())
}

func reset(t *testing.T, conn *net.TCPConn) {
	require.NoError(t, conn.SetLinger(0))
	require.NoError(t, conn.Close())
}

// bulk returns more data than a channel buffers.
func bulk() []byte {
	data := make([]byte, 5<<20)
	rand.Read(data)
	return data
}

func writeAndClose(t *testing.T, w io.Writer, data []byte, closeIt func() error) {
	_, err := w.Write(data)
	assert.NoError(t, err)
	assert.NoError(t, closeIt())
}

func TestSSHThroughTunnel(t *testing.T) {
	t.Parallel()
	r := newTunnelRig(t)
	session := func(conn net.Conn) {
		served, target := make(chan error, 1), r.accept()
		go func() { served <- sshtest.Serve(target) }()
		sshtest.Check(t, conn)
		require.NoError(t, <-served)
	}
	proxy := r.proxyCommand()
	session(proxy)
	code, stderr := proxy.exit()
	assert.Zero(t, code, stderr)

	_, dial := r.listen("test")
	session(dial())
}

func TestConnectHalfCloses(t *testing.T) {
	t.Parallel()
	r, data := newTunnelRig(t), bulk()
	for _, inputFirst := range []bool{true, false} {
		proxy, target := r.proxyCommand(), r.accept()
		up := func() {
			go writeAndClose(t, proxy, data, proxy.in.Close)
			endsWith(t, target, data)
		}
		down := func() {
			go writeAndClose(t, target, data, target.CloseWrite)
			endsWith(t, proxy, data)
		}
		if inputFirst {
			up()
			down()
		} else {
			down()
			up()
		}
		code, stderr := proxy.exit()
		assert.Zero(t, code, stderr)
	}

	listener, dial := r.listen("test")
	local, target := dial(), r.accept()
	go writeAndClose(t, local, data, local.CloseWrite)
	endsWith(t, target, data)
	go writeAndClose(t, target, data, target.Close)
	endsWith(t, local, data)
	assert.Empty(t, listener.errOut.String())
	assert.NotContains(t, r.exposed.errOut.String(), "connection from")
}

// A target may answer and close without waiting for the end of the request.
func TestAnswerOutlivesTheTarget(t *testing.T) {
	if onWindows {
		t.Skip("the target resets the connection, at which Windows discards what expose has not read yet")
	}
	t.Parallel()
	r := newTunnelRig(t)
	proxy, target := r.proxyCommand(), r.accept()
	answer := bulk()[:1<<20]
	require.NoError(t, target.SetLinger(int(wait.Seconds()))) // Close waits until expose has it all
	writeAndClose(t, target, answer, target.Close)
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for err := error(nil); err == nil; {
			_, err = proxy.Write(answer)
		}
	})
	endsWith(t, proxy, answer)
	code, stderr := proxy.exit()
	assert.Equal(t, cli.ExitFailed, code)
	assert.Contains(t, stderr, "closed the connection before it had received everything")
}

func TestConnectOnTerminalEndsWithThePeer(t *testing.T) {
	needsUnix(t, "pseudo-terminal like that of Unix")
	t.Parallel()
	r := newTunnelRig(t)
	keyboard, tty, err := pty.Open()
	require.NoError(t, err)
	defer tty.Close()
	defer keyboard.Close()
	c, target := startWith(t, tty, r.ann, "connect", r.bobKey, "test"), r.accept()
	passes(t, keyboard, target, "hello\n")
	writeAndClose(t, target, []byte("bye\n"), target.Close)
	assert.Equal(t, "bye\n", c.exits(0).out)
}

func TestTunnelPassesOnFailures(t *testing.T) {
	t.Parallel()
	r := newTunnelRig(t)
	listener, dial := r.listen("test")
	connected := func() (local, target *net.TCPConn) {
		local, target = dial(), r.accept()
		passes(t, target, local, "hello")
		return local, target
	}
	stdio := func() (*running, io.WriteCloser, *net.TCPConn) {
		c, stdin := r.stdio()
		target := r.accept()
		_, err := io.WriteString(target, "hello")
		require.NoError(t, err)
		c.wants(&c.out, "hello")
		return c, stdin, target
	}

	local, target := connected()
	reset(t, local)
	isReset(t, target)

	local, target = connected()
	reset(t, target)
	isReset(t, local)

	c, _, target := stdio()
	reset(t, target)
	assert.Contains(t, c.exits(cli.ExitFailed).errOut, "the peer aborted the connection, so")

	c, _, target = stdio()
	assert.Equal(t, cli.ExitFailed, c.end())
	assert.Equal(t, "sotto: interrupted\n", c.errOut.String())
	isReset(t, target)

	local, target = connected()
	assert.Zero(t, listener.end())
	isReset(t, local)
	isReset(t, target)

	// The second one has seen the end of its output, and waits only for its input.
	c, _, target = stdio()
	halfClosed, halfTarget := r.proxyCommand(), r.accept()
	require.NoError(t, halfTarget.CloseWrite())
	endsWith(t, halfClosed, nil)
	assert.Zero(t, r.exposed.end())
	isReset(t, target)
	isReset(t, halfTarget)
	assert.Contains(t, c.exits(cli.ExitFailed).errOut, "the peer aborted")
	code, stderr := halfClosed.exit()
	assert.Equal(t, cli.ExitFailed, code)
	assert.Contains(t, stderr, "the peer aborted")
}

func TestConnectSignals(t *testing.T) {
	needsUnix(t, "SIGHUP")
	t.Parallel()
	r := newTunnelRig(t)
	connected := func() (*proxyCommand, *net.TCPConn) {
		proxy, target := r.proxyCommand(), r.accept()
		passes(t, proxy, target, "hello")
		return proxy, target
	}

	proxy, target := connected()
	require.NoError(t, proxy.process.Signal(os.Interrupt))
	isReset(t, target)

	proxy, target = connected() // as ssh exits
	require.NoError(t, proxy.process.Signal(syscall.SIGHUP))
	writeAndClose(t, proxy, []byte("bye"), proxy.Close)
	endsWith(t, target, []byte("bye"))
	require.NoError(t, target.Close())
	code, stderr := proxy.exit()
	assert.Zero(t, code, stderr)

	proxy, target = connected() // as head exits
	require.NoError(t, proxy.out.Close())
	// A child that another test is starting can hold the pipe open for a moment, so one write may succeed.
	for more := true; more; { // until the deadline for writes
		_, err := io.WriteString(target, "more")
		if more = false; err == nil {
			require.NoError(t, target.SetReadDeadline(time.Now().Add(time.Second)))
			_, err = io.ReadAll(target)
			more = errors.Is(err, os.ErrDeadlineExceeded)
		}
		require.True(t, more || errors.Is(err, connectionReset()), "%v", err)
	}
	code, stderr = proxy.exit()
	assert.Equal(t, cli.ExitFailed, code)
	assert.NotContains(t, stderr, "broken pipe")

	// A killed process can tell only the kernel.
	killed := process(t, t.TempDir(), nil, "connect", r.bobKey, "test", "--listen", "0", "--relay", r.url, "--identity", r.ann["SOTTO_IDENTITY"])
	stdout, err := killed.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, killed.Start())
	line, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	local, err := net.Dial("tcp", strings.Fields(line)[1])
	require.NoError(t, err)
	passes(t, r.accept(), r.limit(local.(*net.TCPConn)), "hello")
	require.NoError(t, killed.Process.Kill())
	require.Error(t, killed.Wait())
	isReset(t, local)
}

func TestTunnelErrors(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := newTunnelRig(t)
	fails := func(env environment, want string, args ...string) {
		t.Helper()
		got := sottoIn(t, "request", env, args...)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Empty(t, got.out)
		assert.Contains(t, got.errOut, want)
	}
	stranger, strangerKey := r.user()
	fails(r.ann, `is offline or does not expose "test"`, "connect", strangerKey, "test", "--timeout", "2s")
	fails(r.ann, `is offline or does not expose "tset"`, "connect", r.bobKey, "tset", "--timeout", "2s")
	fails(stranger, "needs --allow "+strangerKey, "connect", r.bobKey, "test")
	r.exposed.wants(&r.exposed.errOut, "refused .* add --allow "+strangerKey)
	fails(r.ann, "cannot reach the relay", "connect", r.bobKey, "test", "--relay", "ws://"+testenv.FreeAddress(t))
	fails(r.ann, "choose another port", "connect", r.bobKey, "test", "--listen", r.target.Addr().String())

	address := testenv.FreeAddress(t)
	listener := startIn(t, r.ann, "connect", r.bobKey, "tset", "--listen", address, "--timeout", "2s")
	listener.wants(&listener.out, "forwarding "+address)
	for range 2 {
		conn, err := net.Dial("tcp", address)
		if err == nil { // otherwise the reset came even before the dial returned
			_, err = io.ReadAll(r.limit(conn.(*net.TCPConn)))
		}
		assert.ErrorIs(t, err, connectionReset())
	}
	listener.wants(&listener.errOut, `(?s)does not expose "tset".*does not expose "tset"`)

	unreachable := startIn(t, r.bob, "expose", "closed", testenv.FreeAddress(t), "--allow", r.annKey)
	unreachable.wants(&unreachable.out, "exposing")
	fails(r.ann, `cannot reach the target of "closed"`, "connect", r.bobKey, "closed")
	unreachable.wants(&unreachable.errOut, "cannot reach the target .*refused")

	require.Zero(t, sottoIn(t, "", r.bob, "block", r.annKey).code)
	fails(r.ann, "the peer has blocked you", "connect", r.bobKey, "test")
}

// withoutChannels hides the feature in a relay's capabilities.
type withoutChannels struct{ transport.Conn }

func (c withoutChannels) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	return kind, bytes.ReplaceAll(message, []byte(`"channels"`), []byte(`"whatever"`)), err
}

func TestTunnelWithoutChannels(t *testing.T) {
	t.Parallel()
	home(t)
	dial := ws.Dialer(runRelay(t).url, nil)
	dialOld := func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		return withoutChannels{conn}, err
	}
	_, key := person(t)
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	for _, args := range []string{"expose ssh 1 --allow " + key, "connect " + key + " ssh", "connect " + key + " ssh --listen 0"} {
		got := startDialing(ctx, t, dialOld, strings.NewReader(""), nil, strings.Fields(args)...).exits(cli.ExitFailed)
		assert.Empty(t, got.out, args)
		assert.Contains(t, got.errOut, "offers no channels", args)
	}
}

func TestTunnelsShareAnIdentity(t *testing.T) {
	t.Parallel()
	r := newTunnelRig(t)
	require.Zero(t, sottoIn(t, "", r.ann, "send", "--state", "-m", "early", r.bobKey).code)
	pairing := func(env environment) string {
		var id struct{ Pairing string }
		require.NoError(t, json.Unmarshal([]byte(sottoIn(t, "", env, "id", "--pairing", "--json", "--state").out), &id))
		return id.Pairing
	}
	bobPairing := pairing(r.bob) // from here on, the commands of each share a state directory
	second := r.expose("second", "--allow", "0x"+strings.ToUpper(r.bobKey), "--allow", pairing(r.ann))
	first, dialFirst := r.listen("test")
	other, dialSecond := r.listen("second")
	var ends [][2]*net.TCPConn
	for _, dial := range []func() *net.TCPConn{dialFirst, dialSecond, dialFirst, dialSecond} {
		ends = append(ends, [2]*net.TCPConn{dial(), r.accept()})
	}
	recv := startIn(t, r.bob, "recv", "--follow")
	recv.wants(&recv.out, "early")

	// Bob dials himself, and finds the relay in the pairing string.
	self := startWith(t, strings.NewReader("to myself"), environment{"SOTTO_IDENTITY": r.bob["SOTTO_IDENTITY"]}, "connect", bobPairing, "second")
	target := r.accept()
	endsWith(t, target, []byte("to myself"))
	require.NoError(t, target.Close())
	self.exits(0)

	require.Zero(t, sottoIn(t, "", r.ann, "send", "-m", "late", r.bobKey).code)
	recv.wants(&recv.out, "late")
	for _, end := range ends {
		passes(t, end[0], end[1], rand.Text())
		passes(t, end[1], end[0], rand.Text())
	}
	for _, p := range []*running{first, other, second, r.exposed, recv} {
		assert.NotContains(t, p.errOut.String(), "no connection")
		assert.Zero(t, p.end(), p.errOut.String())
	}
}

func TestTunnelSurvivesRelayRestart(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	identity, _ := person(t)
	url := "ws://" + testenv.FreeAddress(t)
	startRelay := func() (kill func()) {
		ready := filepath.Join(t.TempDir(), "ready")
		relay := process(t, t.TempDir(), nil, "serve", "--memory", "--identity", identity, "--listen", url, "--ready", ready)
		require.NoError(t, relay.Start())
		kill = sync.OnceFunc(func() {
			_ = relay.Process.Kill()
			_ = relay.Wait()
		})
		t.Cleanup(kill)
		awaitReady(t, ready)
		return kill
	}
	kill := startRelay()
	r := tunnelRigAt(t, url)
	_, dial := r.listen("test")
	local, target := dial(), r.accept()
	passes(t, local, target, "before")
	impatient, _ := r.stdio("--timeout", "2s")
	r.accept()

	kill()
	_, err := io.WriteString(local, "during")
	require.NoError(t, err)
	assert.Contains(t, impatient.exits(cli.ExitFailed).errOut, "within --timeout")
	startRelay()
	require.NoError(t, local.CloseWrite())
	endsWith(t, target, []byte("during"))
	passes(t, dial(), r.accept(), "after")
}
