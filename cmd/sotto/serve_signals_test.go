//go:build long || medium

package main

import (
	"bytes"
	"crypto/tls"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestSignals has a service manager watch: files are replaced, SIGHUP makes them
// count for the next handshake, and SIGTERM drains.
func TestSignals(t *testing.T) {
	needsUnix(t, "SIGHUP")
	t.Parallel()
	dir := t.TempDir()
	ready, page := filepath.Join(dir, "ready"), filepath.Join(dir, "page.html")
	require.NoError(t, os.WriteFile(page, []byte("<p>old"), 0o600))
	cert := newCert(t, dir, "first", time.Hour)
	socket := socketPath(t)
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	require.NoError(t, err)
	defer manager.Close()
	hears := func(want ...string) {
		t.Helper()
		require.NoError(t, manager.SetReadDeadline(time.Now().Add(wait)))
		b := make([]byte, 4096)
		n, err := manager.Read(b)
		require.NoError(t, err, want)
		for _, w := range want {
			assert.Contains(t, strings.Split(string(b[:n]), "\n"), w)
		}
	}

	relay := process(t, dir, []string{"NOTIFY_SOCKET=" + socket}, "serve", "--memory", "--ready", ready,
		"--listen", "wss://127.0.0.1:0"+cert.params()+"&page="+page, "--listen", "tls://127.0.0.1:0"+cert.params())
	require.NoError(t, relay.Start())
	hears("READY=1", "STATUS=relaying")
	var hosts []string
	for _, l := range awaitReady(t, ready).Listeners {
		_, host, _ := strings.Cut(l.URL, "://")
		hosts = append(hosts, host)
	}
	shown := func(host string) string {
		c, err := tls.Dial("tcp", host, &tls.Config{InsecureSkipVerify: true})
		require.NoError(t, err)
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].Subject.CommonName
	}
	reload := func(status string) {
		require.NoError(t, relay.Process.Signal(syscall.SIGHUP))
		hears("RELOADING=1")
		hears("READY=1", "STATUS="+status)
	}
	before, err := tls.Dial("tcp", hosts[1], &tls.Config{InsecureSkipVerify: true})
	require.NoError(t, err)
	defer before.Close()

	require.NoError(t, os.WriteFile(cert.key, []byte("damaged"), 0o600))
	reload("relaying; the last reload failed, so earlier settings are still in use; see the log")
	assert.Equal(t, "first", shown(hosts[0]), "what was before stays in use")

	second := newCert(t, dir, "second", time.Hour)
	require.NoError(t, os.Rename(second.cert, cert.cert))
	require.NoError(t, os.Rename(second.key, cert.key))
	require.NoError(t, os.WriteFile(page, []byte("<p>new"), 0o600))
	reload("relaying")
	for _, host := range hosts {
		assert.Equal(t, "second", shown(host))
	}
	_, body := request(t, "GET", "https://"+hosts[0]+"/")
	assert.Equal(t, "<p>new", body)

	require.NoError(t, before.SetReadDeadline(time.Now().Add(wait)))
	_, err = before.Read(make([]byte, 1))
	assert.NoError(t, err, "those who are connected stay so")
	require.NoError(t, relay.Process.Signal(syscall.SIGTERM))
	hears("STOPPING=1", "EXTEND_TIMEOUT_USEC=35000000")
	require.NoError(t, relay.Wait(), "%s", relay.Stderr)
	log := relay.Stderr.(*bytes.Buffer).String()
	assert.Equal(t, 2, strings.Count(log, "the previous version stays in use"), log)
	assert.NotContains(t, log, "cannot tell")
}

// TestHangupAtStart has a SIGHUP come while the relay opens its files: it reloads
// when it is ready.
func TestHangupAtStart(t *testing.T) {
	needsUnix(t, "SIGHUP")
	t.Parallel()
	dir := t.TempDir()
	contacts, ready := filepath.Join(dir, "contacts"), filepath.Join(dir, "ready")
	if err := exec.CommandContext(t.Context(), "mkfifo", contacts).Run(); err != nil {
		t.Skip("no named pipes here: ", err)
	}
	relay := process(t, dir, nil, "serve", "--memory", "--listen", "ws://127.0.0.1:0", "--contacts", contacts, "--ready", ready)
	require.NoError(t, relay.Start())
	pipe, err := os.OpenFile(contacts, os.O_WRONLY, 0) // waits until the relay opens it
	require.NoError(t, err)
	require.NoError(t, relay.Process.Signal(syscall.SIGHUP))
	require.NoError(t, os.Remove(contacts))
	require.NoError(t, os.WriteFile(contacts, nil, 0o600)) // for the reload
	require.NoError(t, pipe.Close())
	awaitReady(t, ready)
	require.NoError(t, relay.Process.Signal(syscall.SIGTERM))
	require.NoError(t, relay.Wait(), "%s", relay.Stderr)
}

// TestLogIsGone takes the reader of the log away, as when tee is killed: the relay
// goes on, and drains when it is told to.
func TestLogIsGone(t *testing.T) {
	needsUnix(t, "SIGHUP")
	t.Parallel()
	dir := t.TempDir()
	ready := filepath.Join(dir, "ready")
	reader, log, err := os.Pipe()
	require.NoError(t, err)
	relay := process(t, dir, nil, "serve", "--memory", "--listen", "ws://127.0.0.1:0", "--ready", ready)
	relay.Stderr = log
	require.NoError(t, relay.Start())
	require.NoError(t, log.Close())
	url := awaitReady(t, ready).Listeners[0].URL
	require.NoError(t, reader.Close())
	require.NoError(t, relay.Process.Signal(syscall.SIGHUP)) // which is logged
	status, _ := request(t, "GET", "http"+strings.TrimPrefix(url, "ws")+"/healthz")
	assert.Equal(t, 200, status)
	require.NoError(t, relay.Process.Signal(syscall.SIGTERM))
	require.NoError(t, relay.Wait())
}

func TestUnreachableServiceManager(t *testing.T) {
	t.Parallel()
	env := environment{"NOTIFY_SOCKET": filepath.Join(t.TempDir(), "missing")}
	r := startIn(t, env, "serve", "--memory", "--listen", "ws://127.0.0.1:0")
	r.wants(&r.errOut, "cannot notify the service manager")
	assert.Zero(t, r.end(), "it goes on without")
}
