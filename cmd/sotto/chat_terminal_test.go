//go:build (long || medium) && unix

package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/term"
)

func TestChatOnTerminal(t *testing.T) {
	t.Parallel()
	home(t)
	relay := runRelay(t)
	for name, end := range map[string]any{"Ctrl-C": "unsent\x03", "Ctrl-D": "\x04", "quit": "/quit\r", "TERM": syscall.SIGTERM, "HUP": syscall.SIGHUP} {
		t.Run(name, func(t *testing.T) {
			keyboard, tty, err := pty.Open()
			require.NoError(t, err)
			defer keyboard.Close()
			defer tty.Close()
			before, err := term.GetState(int(tty.Fd()))
			require.NoError(t, err)
			var screen syncBuffer
			go func() { _, _ = io.Copy(&screen, keyboard) }()
			cmd := process(t, t.TempDir(), nil, "chat", "--relay", relay.url, name)
			cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
			require.NoError(t, cmd.Start())
			in, say := io.Pipe()
			defer say.Close()
			other := startWith(t, in, nil, "chat", "--relay", relay.url, name)
			other.wants(&other.errOut, "in the room")
			other.wants(&screen, "> $")

			fmt.Fprint(keyboard, "hélo")
			other.wants(&screen, "> hélo$")
			fmt.Fprintln(say, "incoming")
			other.wants(&screen, "\x1b\\[K.*: incoming\r\n> hélo$")
			fmt.Fprint(keyboard, "\x1b[Dl\r")
			other.wants(&other.out, ": héllo\n")

			require.NoError(t, pty.Setsize(tty, &pty.Winsize{Rows: 24, Cols: 10}))
			fmt.Fprint(keyboard, "0123456789\r")
			other.wants(&screen, "> 01234567\r\n89\r\n")

			if signal, ok := end.(os.Signal); ok {
				require.NoError(t, cmd.Process.Signal(signal))
			} else {
				fmt.Fprint(keyboard, end)
			}
			require.NoError(t, cmd.Wait())
			after, err := term.GetState(int(tty.Fd()))
			require.NoError(t, err)
			assert.Equal(t, before, after)
		})
	}
}

func TestChatRefusesAnotherEncodingOnTerminal(t *testing.T) {
	t.Parallel()
	keyboard, tty, err := pty.Open()
	require.NoError(t, err)
	defer keyboard.Close()
	defer tty.Close()
	var screen syncBuffer
	go func() { _, _ = io.Copy(&screen, keyboard) }()
	home(t)
	relay := runRelay(t)
	other := chat(t, relay.url, "lobby")
	cmd := process(t, t.TempDir(), nil, "chat", "--relay", relay.url, "lobby")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	require.NoError(t, cmd.Start())
	other.wants(&screen, "> $")

	fmt.Fprint(keyboard, windows1251+"\rhello\r/quit\r")
	other.wants(&other.out, ": hello\n")
	assert.Equal(t, 1, strings.Count(other.out.String(), "\n"))
	assert.EqualError(t, cmd.Wait(), "exit status 1")
	other.wants(&screen, "line 1: not UTF-8")
}
