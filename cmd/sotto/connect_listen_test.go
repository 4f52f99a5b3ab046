//go:build long || medium

package main

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/tunnel"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestConnectionsBeyondTheLimitWait(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := newTunnelRig(t)
	listener, dial := r.listen("test")
	var locals, targets []*net.TCPConn
	for range tunnel.MaxConnections {
		locals, targets = append(locals, dial()), append(targets, r.accept())
	}
	waiting := dial()
	_, err := io.WriteString(waiting, "my turn")
	require.NoError(t, err)
	require.NoError(t, waiting.CloseWrite())
	// On a busy machine, opening the others has used up their deadlines.
	passes(t, r.limit(locals[0]), r.limit(targets[0]), "still open")
	require.NoError(t, locals[0].Close())
	require.NoError(t, targets[0].Close())
	endsWith(t, r.accept(), []byte("my turn"))
	assert.Empty(t, listener.errOut.String())
}

func TestVisitsEndAlthoughTheServerNeverCloses(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("elsewhere it takes keep-alive probes, and more than a minute")
	}
	r := newTunnelRig(t)
	_, dial := r.listen("test")
	patient, slow := dial(), r.accept()
	writeAndClose(t, patient, []byte("question"), patient.CloseWrite)
	endsWith(t, slow, []byte("question"))

	var first *net.TCPConn
	for i := range tunnel.MaxConnections + 10 {
		local, target := dial(), r.accept()
		writeAndClose(t, local, []byte("visit"), local.Close)
		endsWith(t, target, []byte("visit"))
		if i == 0 {
			first = target
		}
	}
	for _, conn := range []*net.TCPConn{first, slow, patient} { // on a busy machine, the visits outlast their deadlines
		require.NoError(t, conn.SetDeadline(time.Now().Add(wait)))
	}
	assert.Eventually(t, func() bool { _, err := first.Write([]byte("x")); return err != nil }, wait, time.Millisecond)

	writeAndClose(t, slow, []byte("answer"), slow.Close)
	endsWith(t, patient, []byte("answer"))
}

func TestDataBeforeAResetArrives(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("at a reset, Windows discards what a socket has received, also without a tunnel")
	}
	r := newTunnelRig(t)
	_, dial := r.listen("test")
	upload := make([]byte, 8<<20)
	for i := range 20 {
		writer, closer := dial(), r.accept()
		if i%2 == 1 {
			writer, closer = closer, writer
		}
		var uploading sync.WaitGroup
		uploading.Go(func() { _, _ = writer.Write(upload) }) // which the reset ends
		_, err := closer.Read(make([]byte, 1))
		require.NoError(t, err)
		text := fmt.Appendf(nil, "error %d", i)
		writeAndClose(t, closer, text, closer.Close)
		got, _ := io.ReadAll(writer)
		require.Equal(t, string(text), string(got))
		uploading.Wait()
	}
}

func TestResetWaitsForASlowReader(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux says what a socket has yet to deliver")
	}
	r := newTunnelRig(t)
	_, dial := r.listen("test")
	local, target := dial(), r.accept()
	answer := bulk()[:1<<20]
	_, err := target.Write(answer)
	require.NoError(t, err)
	require.Eventually(t, func() bool { left, _ := tunnel.Unacknowledged(target); return left == 0 }, wait, time.Millisecond)
	reset(t, target)
	r.exposed.wants(&r.exposed.errOut, "reset")
	passes(t, dial(), r.accept(), "the abort has reached connect")
	got, err := io.ReadAll(local)
	assert.ErrorIs(t, err, syscall.ECONNRESET)
	assert.True(t, bytes.Equal(answer, got), "got %d bytes", len(got))
}

func TestConnectionsWaitForExpose(t *testing.T) {
	t.Parallel()
	r := newTunnelRig(t)
	_, dial := r.listen("later")
	local := dial()
	stdin, w := io.Pipe()
	defer w.Close()
	c := startWith(t, stdin, r.ann, "connect", r.bobKey, "later")
	impatient := sottoIn(t, "", r.ann, "connect", r.bobKey, "later", "--timeout", "2s") // the others have tried by then
	assert.Contains(t, impatient.errOut, `is offline or does not expose "later"`)

	r.expose("later", "--allow", r.annKey)
	for range 2 {
		target := r.accept()
		writeAndClose(t, target, []byte("hello"), target.Close)
	}
	endsWith(t, local, []byte("hello"))
	c.wants(&c.out, "hello")
}
