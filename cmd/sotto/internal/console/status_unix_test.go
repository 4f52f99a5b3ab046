//go:build (long || medium) && unix

package console

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBarFollowsTheTerminal(t *testing.T) {
	t.Setenv("TERM", "xterm")
	outside, tty, err := pty.Open()
	require.NoError(t, err)
	defer outside.Close()
	defer tty.Close()
	con, screen := New(nil, tty, tty), bufio.NewReader(outside)
	for _, c := range []struct {
		columns uint16
		want    string
	}{
		{100, "写写写写写写写写写写写… [##########          ]  50 % of 2.0 KiB"},
		{60, "写写写写写写… [##########          ]  50 % of 2.0 KiB"},
		{20, "写写写…  50 %"},
	} {
		require.NoError(t, pty.Setsize(outside, &pty.Winsize{Rows: 24, Cols: c.columns}))
		require.NoError(t, (&Progress{Console: con}).Report(strings.Repeat("写", 50), "peer", 1024, 2048, time.Now()))
		fmt.Fprintln(con.Stdout, "output")
		got, err := screen.ReadString('\n')
		require.NoError(t, err)
		assert.Contains(t, got, fmt.Sprintf(statusFormat, c.want)+eraseLine+"output")
	}
}

func TestStatusOnATerminalWithoutEscapeSequences(t *testing.T) {
	t.Setenv("TERM", "dumb")
	outside, tty, err := pty.Open()
	require.NoError(t, err)
	defer outside.Close()
	defer tty.Close()
	require.NoError(t, pty.Setsize(outside, &pty.Winsize{Rows: 24, Cols: 9}))
	con := New(nil, tty, tty)
	con.SetStatus("a long status")
	con.SetStatus("写")
	fmt.Fprintln(con.Stdout, "output")
	got, err := bufio.NewReader(outside).ReadString('\n')
	require.NoError(t, err)
	assert.Equal(t, "\ra long …\r"+"\r写      \r"+"\r        \r"+"output\r\n", got)
}
