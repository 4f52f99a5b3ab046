//go:build long || medium

package pgtest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestServerEndsWithKilledProcess(t *testing.T) {
	testenv.Long(t)
	Require(t)
	if os.Getenv("PGTEST_CHILD") != "" {
		s := New(t, nil)
		fmt.Printf("%q %q\n", s.Addr(), s.dir)
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-long")
	child.Env = append(os.Environ(), "PGTEST_CHILD=1")
	_, err := child.StdinPipe()
	require.NoError(t, err)
	out, err := child.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	var addr, dir string
	_, err = fmt.Fscanf(bufio.NewReader(out), "%q %q\n", &addr, &dir)
	require.NoError(t, err)
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(30*time.Second)))
	// Wait for an answer, since a connection that is still being accepted may miss the shutdown.
	const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	_, err = io.WriteString(conn, sslRequest)
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.NoError(t, err)

	require.NoError(t, child.Process.Kill())
	require.Error(t, child.Wait())
	_, err = io.Copy(io.Discard, conn)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	require.Eventually(t, func() bool { _, err := os.Stat(dir); return os.IsNotExist(err) }, 30*time.Second, 10*time.Millisecond)
}
