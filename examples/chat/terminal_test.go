//go:build unix

package main

import (
	"fmt"
	"io"
	"regexp"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/term"
)

func TestHostSpeaksFirstOnTerminal(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("TERM", "xterm")
	keyboard, tty, err := pty.Open()
	require.NoError(t, err)
	defer keyboard.Close()
	defer tty.Close()
	before, err := term.GetState(int(tty.Fd()))
	require.NoError(t, err)
	var screen []byte
	expect := func(pattern string) []string {
		re, buf := regexp.MustCompile(pattern), make([]byte, 4096)
		for !re.Match(screen) {
			n, err := keyboard.Read(buf)
			require.NoError(t, err)
			screen = append(screen, buf[:n]...)
		}
		return re.FindStringSubmatch(string(screen))
	}
	ended := make(chan error, 2)
	go func() { ended <- run(t.Context(), options{}, &room{in: tty, out: tty}) }()
	join := expect(`-join (\S+) -to (\w{64})`)
	fmt.Fprint(keyboard, "hel")
	expect("> hel")

	in, say := io.Pipe()
	go func() { ended <- run(t.Context(), options{join: join[1], to: join[2]}, &room{in: in, out: io.Discard}) }()
	expect("a guest has joined.*\n.*\n> hel")
	fmt.Fprint(keyboard, "lo\r")
	expect("  (stored|read)") // the guest's read receipt can overtake the relay's
	require.NoError(t, say.Close())
	require.NoError(t, <-ended)

	fmt.Fprint(keyboard, "\x03")
	require.NoError(t, <-ended)
	after, err := term.GetState(int(tty.Fd()))
	require.NoError(t, err)
	assert.Equal(t, before, after)
}
