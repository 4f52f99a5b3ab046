//go:build (long || medium) && unix

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// A person runs one version of the program, with a home directory of their own.
type person struct {
	t                      *testing.T
	program, home, address string
}

func newPerson(t *testing.T, program string) *person {
	p := &person{t: t, program: program, home: t.TempDir()}
	var id struct{ Address string }
	require.NoError(t, json.Unmarshal(p.run("id", "--json"), &id))
	p.address = id.Address
	return p
}

func (p *person) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(p.t.Context(), servetest.Patience)
	p.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, p.program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = p.home, []string{"HOME=" + p.home}, p.t.Output()
	return cmd
}

func (p *person) run(args ...string) []byte {
	out, err := p.command(args...).Output()
	require.NoError(p.t, err, args)
	return out
}

// follow receives until the test ends. It returns a function that reads the next line of output.
func (p *person) follow(url string) (next func() string) {
	recv := p.command("recv", "--follow", "--dir", "files", "--relay", url)
	stdout, err := recv.StdoutPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, recv.Start())
	p.t.Cleanup(func() { _ = recv.Process.Kill(); _ = recv.Wait() })
	printed := bufio.NewScanner(stdout)
	return func() string {
		require.True(p.t, printed.Scan())
		return printed.Text()
	}
}
