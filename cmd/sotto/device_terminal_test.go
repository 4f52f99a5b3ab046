//go:build (long || medium) && unix

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An onTerminal is the program as a process, with a terminal for all its streams.
type onTerminal struct {
	*exec.Cmd
	t        *testing.T
	keyboard *os.File
	screen   syncBuffer
}

func startOnTerminal(t *testing.T, args ...string) *onTerminal {
	keyboard, tty, err := pty.Open()
	require.NoError(t, err)
	p := &onTerminal{Cmd: process(t, t.TempDir(), nil, args...), t: t, keyboard: keyboard}
	p.Stdin, p.Stdout, p.Stderr = tty, tty, tty
	require.NoError(t, p.Start())
	go func() { _, _ = io.Copy(&p.screen, keyboard) }()
	t.Cleanup(func() {
		_ = p.Wait()
		_ = tty.Close()
		_ = keyboard.Close()
	})
	return p
}

// shows waits for a pattern, and returns its last group.
func (p *onTerminal) shows(pattern string) string {
	p.t.Helper()
	re := regexp.MustCompile(pattern)
	isShown := func() bool { return re.MatchString(p.screen.String()) }
	require.Eventually(p.t, isShown, wait, tick, "want %s in:\n%s", pattern, &p.screen)
	groups := re.FindStringSubmatch(p.screen.String())
	return groups[len(groups)-1]
}

func (p *onTerminal) answers(question, answer string) {
	p.t.Helper()
	p.shows(question)
	fmt.Fprintln(p.keyboard, answer)
}

func TestDeviceLinkOnTerminals(t *testing.T) {
	t.Parallel()
	home(t)
	relay := runRelay(t)
	const question = `same words\? \[yes/no\] `
	for _, c := range []struct{ old, fresh string }{{"yes", "yes"}, {"no", ""}, {"yes", "no"}} {
		oldFile, address := person(t)
		newFile, previous := person(t)
		old := startOnTerminal(t, "device", "link", "--relay", relay.url, "--identity", oldFile)
		fresh := startOnTerminal(t, "device", "join", old.shows(`sotto device join (\S+)\s`), "--identity", newFile)
		fresh.answers(`Replace it\?`, "yes\nyes") // the second is too early to be about the words
		assert.Equal(t, old.shows(shownWords.String()+`\s`), fresh.shows(shownWords.String()+`\s`))
		old.answers(`(?s)for good.*`+question, "y")
		old.answers("Type yes or no", c.old)
		if c.fresh != "" {
			fresh.answers(question, c.fresh)
		}
		oldErr, freshErr := old.Wait(), fresh.Wait()
		if c.fresh == "yes" {
			assert.NoError(t, oldErr)
			assert.NoError(t, freshErr)
			assert.Equal(t, address, addressIn(t, newFile))
			continue
		}
		assert.Error(t, oldErr)
		assert.Error(t, freshErr)
		old.shows("declined, so the identity was not sent")
		fresh.shows("declined, so the identity was not sent")
		assert.Equal(t, previous, addressIn(t, newFile))
	}
}

func TestRestoreAsksForAWrappedKey(t *testing.T) {
	t.Parallel()
	oldFile, address := person(t)
	key := succeeds(t, nil, "device", "recovery-key", "--identity", oldFile).out
	file := filepath.Join(t.TempDir(), "identity")
	p := startOnTerminal(t, "device", "restore", "--identity", file)
	p.answers("Recovery key: ", key[:80]+"\n"+key[80:])
	require.NoError(t, p.Wait())
	assert.Equal(t, address, addressIn(t, file))
}

func TestRestoreHidesTheKeyAndRestoresTheTerminal(t *testing.T) {
	t.Parallel()
	oldFile, address := person(t)
	key := succeeds(t, nil, "device", "recovery-key", "--identity", oldFile).out
	for name, finish := range map[string]func(*onTerminal, string){
		"pasted note": func(p *onTerminal, file string) {
			fmt.Fprint(p.keyboard, "x\x7f"+key[40:]+"https://relay.example.org")
			p.answers(`Replace it\?`, "yes")
			p.shows(`\] yes`)
			require.NoError(t, p.Wait())
			assert.Equal(t, address, addressIn(t, file))
		},
		"Ctrl-C": func(p *onTerminal, _ string) {
			fmt.Fprint(p.keyboard, "\x03")
			p.shows("interrupted")
		},
		"signal": func(p *onTerminal, _ string) {
			fmt.Fprintln(p.keyboard)
			p.shows("The rest of it")
			require.NoError(t, p.Process.Signal(syscall.SIGQUIT))
			p.shows("interrupted")
		},
	} {
		file, _ := person(t)
		p := startOnTerminal(t, "device", "restore", "--identity", file)
		p.shows("Recovery key: ")
		fmt.Fprint(p.keyboard, "My key: "+key[:40])
		finish(p, file)
		fmt.Fprintln(p.keyboard, "echoed again")
		p.shows("echoed again")
		assert.NotContains(t, p.screen.String(), key[18:26], name)
	}
}
