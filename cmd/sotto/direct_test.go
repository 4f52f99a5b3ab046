//go:build (long || medium) && unix

package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/share"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// In these tests only one side has --direct, so no socket is opened. Real paths need network namespaces.

func TestUseDirect(t *testing.T) {
	t.Parallel()
	file, r := filepath.Join(home(t), "settings"), runRelay(t)
	on := "\ndirect paths: on (remembered in " + file + ")\n"

	assert.NotContains(t, succeeds(t, nil, "use").out, "direct")
	assert.Contains(t, succeeds(t, nil, "use", "--direct").out, on)
	assert.Contains(t, succeeds(t, environment{"SOTTO_DIRECT": "no"}, "use", r.url).out, "direct paths: off (from SOTTO_DIRECT")
	assert.JSONEq(t, `{"relay":"`+r.url+`","source":"settings","direct":true}`, succeeds(t, nil, "use", "--json").out)
	assert.Contains(t, succeeds(t, nil, "use", "--direct=false").out, "direct paths: off")
	assert.Equal(t, "version = 1\nrelay = "+r.url+"\n", textOf(t, file))

	for _, args := range [][]string{{"use", "--direct", "off"}, {"use", "--forget", "--direct"}} {
		got := sotto(t, args...)
		assert.Equal(t, cli.ExitUsage, got.code)
		assert.Contains(t, got.errOut, "--direct=false")
	}
	succeeds(t, environment{"SOTTO_DIRECT": "yes"}, "use", r.url)
	assert.NotContains(t, textOf(t, file), "direct")
	succeeds(t, nil, "use", r.url, "--direct")
	assert.Contains(t, succeeds(t, nil, "use", "--forget").out, on)
	assert.Equal(t, "version = 1\ndirect = yes\n", textOf(t, file))

	writeConfig(t, file, "direct = maybe")
	succeeds(t, nil, "pub", "a", "b", "--relay", r.url)
	assert.Contains(t, succeeds(t, nil, "use", r.url).errOut, "invalid value for direct")
	succeeds(t, nil, "pub", "a", "b")
	assert.Empty(t, succeeds(t, nil, "use", "--direct").errOut)
}

func TestDirectSetting(t *testing.T) {
	t.Parallel()
	file := filepath.Join(home(t), "settings")
	_, key := person(t)
	commands := map[string]func(*cli.Context) (bool, error){
		"share -m hi": func(c *cli.Context) (bool, error) { o, err := parseShare(c); return err == nil && o.Direct, err },
		"get 1-harbor-corn": func(c *cli.Context) (bool, error) {
			o := new(share.GetOptions)
			err := parseGet(c, o, c.Args().Slice())
			return err == nil && o.Direct, err
		},
		"connect " + key + " ssh":      func(c *cli.Context) (bool, error) { o, err := parseConnect(c); return err == nil && o.Direct, err },
		"expose ssh 22 --allow " + key: func(c *cli.Context) (bool, error) { o, err := parseExpose(c); return err == nil && o.Direct, err },
	}
	for _, c := range []struct {
		file, env, flag string
		want            bool
		err             string
	}{
		{},
		{flag: "--direct", want: true},
		{env: "1", want: true},
		{file: "Direct: \"On\" # at home", want: true},
		{file: "direct = yes\ndirect = true", want: true},
		{file: "relay = ftp://a\ndirect = yes", want: true},
		{file: "direct = no"},
		{file: "direct = yes", env: "no"},
		{file: "direct = yes", env: "yes", flag: "--direct=false"},
		{file: "direct = maybe", flag: "--direct=false"},
		{file: "\ndirect = maybe", err: ":2: invalid value for direct, expected true or false"},
		{file: "direct", err: ":1: invalid value for direct"},
		{file: "direct = no\ndirect = yes", err: ":2: invalid value for direct, the opposite of an earlier line"},
	} {
		writeConfig(t, file, c.file)
		env := environment{"SOTTO_RELAY": "wss://relay.example.org"}
		if c.env != "" {
			env["SOTTO_DIRECT"] = c.env
		}
		for line, isDirect := range commands {
			cmd, _, err := parse(t, env, strings.Fields(line+" "+c.flag)...)
			require.NoError(t, err)
			got, err := isDirect(cmd)
			if c.err != "" {
				assert.ErrorContains(t, err, file+c.err, line)
				continue
			}
			assert.NoError(t, err, "%s: %+v", line, c)
			assert.Equal(t, c.want, got, "%s: %+v", line, c)
		}
	}
}

func TestMistakesInTurningOffASwitch(t *testing.T) {
	t.Parallel()
	home(t)
	_, key := person(t)
	for _, line := range []string{"connect " + key + " ssh --direct false", "connect " + key + " ssh --no-direct", "share --direct off"} {
		got := sottoIn(t, "", environment{"SOTTO_RELAY": runRelay(t).url}, strings.Fields(line)...)
		assert.NotZero(t, got.code, line)
		assert.Contains(t, got.errOut, "--direct=false", line)
	}
}

func TestConnectDirectToExposeWithout(t *testing.T) {
	t.Parallel()
	r := newTunnelRig(t)
	assert.NotContains(t, r.exposed.out.String(), "--direct")
	assert.Contains(t, r.expose("other", "--allow", r.bobKey, "--direct").out.String(), " other --direct\n")

	c, stdin := r.stdio("--direct")
	target := r.accept()
	_, err := io.WriteString(target, "hello")
	require.NoError(t, err)
	c.wants(&c.errOut, "traffic with "+r.bobKey[:8]+" goes through the relay: a direct path needs --direct on the other side too")
	require.NoError(t, target.Close())
	require.NoError(t, stdin.Close())
	assert.Equal(t, "hello", c.exits(0).out)
	assert.NotContains(t, withoutRandomWords(r.exposed.errOut.String()), "direct")
}

// simulateDialer is like simulate. When they meet by a code, the first user dials the second.
func simulateDialer(t *testing.T, test func(t *testing.T, dialer, listener *user)) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		if ann.address > bob.address {
			ann, bob = bob, ann
		}
		test(t, ann, bob)
	})
}

func TestShareDirectToGetWithout(t *testing.T) {
	t.Parallel()
	simulateDialer(t, func(t *testing.T, dialer, listener *user) {
		stdin, w := silence(t)
		share := dialer.startReading(stdin, "share", "-", "--direct", "--json", "--identity", dialer.identity)
		command := "sotto get " + share.sharedCode() + " --direct"
		assert.Contains(t, share.out.String(), `"command":"`+command+`"`)
		get := listener.start("", "get", command, "--yes", "--identity", listener.identity) // pasted as one argument
		time.Sleep(20 * time.Minute)
		require.NoError(t, w.Close())
		got := share.exits(0)
		assert.Equal(t, 1, strings.Count(got.errOut, "traffic with the other side goes through the relay: "), got.errOut)
		assert.Contains(t, got.out, `{"direct":false,"type":"path"}`)
		assert.NotRegexp(t, "direct|on the relay", withoutRandomWords(get.exits(0).errOut))
	})
}

func TestGetTriesNoDirectPathBeforeTheCodeIsProved(t *testing.T) {
	t.Parallel()
	simulateDialer(t, func(t *testing.T, dialer, listener *user) {
		listener.net.Set(relaytest.Faults{Delay: time.Second}, relaytest.Faults{}) // the proof takes longer than an attempt
		share := listener.start("", "share", "-m", "hi", "--identity", listener.identity)
		code := share.sharedCode()
		wrong := code[:5] + "harbor-corn"
		if strings.HasPrefix(code, wrong) {
			wrong = code[:5] + "corn-harbor"
		}
		got := dialer.fails("get", wrong, "--direct", "--identity", dialer.identity)
		assert.Contains(t, got.errOut, "the code was wrong")
		assert.NotContains(t, got.errOut, "through the relay")
		share.exits(cli.ExitFailed)

		share = listener.start("", "share", "-m", "hi", "--identity", listener.identity)
		got = dialer.succeeds("get", share.sharedCode(), "--direct", "--identity", dialer.identity)
		assert.Contains(t, got.errOut, "starting on the relay")
		assert.Equal(t, "hi\n", got.out)
	})
}
