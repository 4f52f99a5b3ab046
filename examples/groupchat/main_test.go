//go:build long

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/node"
)

func TestMain(m *testing.M) {
	if os.Getenv("GROUPCHAT_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestChat(t *testing.T) {
	id, err := crypto.GenerateIdentity()
	require.NoError(t, err)
	relay, err := node.New(node.Config{
		Identity: id, InMemory: true, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer relay.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()

	// start runs the program. expect reads up to a line that matches, and returns the pattern's group.
	start := func(name string, args ...string) (in io.Writer, expect func(pattern string) string) {
		cmd := exec.CommandContext(ctx, os.Args[0], append([]string{"-relay", relay.URLs()[0], filepath.Join(dir, name)}, args...)...)
		cmd.Env = append(os.Environ(), "GROUPCHAT_MAIN=1")
		in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
		cmd.Stderr = cmd.Stdout
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() })
		lines := bufio.NewScanner(out)
		return in, func(pattern string) string {
			for lines.Scan() {
				t.Log(name, lines.Text())
				if match := regexp.MustCompile(pattern).FindStringSubmatch(lines.Text()); match != nil {
					return match[len(match)-1]
				}
			}
			require.FailNow(t, name+" has not printed "+pattern)
			return ""
		}
	}

	ann, annSees := start("ann")
	group := strings.Fields(annSees(`KEYFILE (.*)`))
	bob, bobSees := start("bob", group...)
	bobKey := bobSees(`/add (\w+)`)
	fmt.Fprintf(ann, "before \x1b\n/add %s\n", bobKey)
	bobSees(group[0][:8] + `: "before \\x1b"`)
	fmt.Fprintln(bob, "hello")
	annSees(bobKey[:8] + `: "hello"`)

	_, annSees = start("ann", group...) // she returns without any state but her key
	annSees(`"hello"`)
}
