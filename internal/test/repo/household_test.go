//go:build unix && long

package repo

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// patience bounds each wait for another process.
const patience = 2 * time.Minute

// A household runs the built program with deploy/private.conf, but on loopback without TLS, and with a push service.
type household struct {
	*testing.T
	dir, programDir string
	url, pushURL    string
	variables       map[string]string // of everybody's shell
	operator        *user
	stop            func()

	mu     sync.Mutex
	pushes map[string]int // by the key in the endpoint
}

func newHousehold(t *testing.T, programDir string) *household {
	dir, err := os.MkdirTemp("", "household") // short enough for a socket
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	h := &household{
		T: t, dir: dir, programDir: programDir, url: "ws://" + testenv.FreeAddress(t),
		variables: make(map[string]string), pushes: make(map[string]int),
	}
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.pushes[r.URL.Path[1:]]++
	}))
	t.Cleanup(service.Close)
	h.pushURL = service.URL

	config, err := os.ReadFile(root + "/deploy/private.conf")
	require.NoError(t, err)
	config = fmt.Appendf(config, "push-allow = %v\n", service.Listener.Addr())
	require.NoError(t, os.WriteFile(dir+"/sotto.conf", []byte(h.localize(string(config))), 0o600))
	h.operator = h.newUser("")
	h.operator.must("umask 077; sotto token > /etc/sotto/tokens")
	h.start(dir + "/data")
	return h
}

func (h *household) localize(text string) string {
	return strings.NewReplacer("wss://:443?acme=relay.example.org", h.url, "/etc/sotto", h.dir, "/run/sotto", h.dir).Replace(text)
}

func (h *household) start(data string) {
	ready := filepath.Join(h.TempDir(), "ready")
	relay := exec.Command(h.programDir+"/sotto", "serve", "--config", h.dir+"/sotto.conf", "--data", data)
	relay.Env = []string{"SOTTO_READY=" + ready}
	relay.Stderr = h.Output()
	require.NoError(h, relay.Start())
	h.stop = sync.OnceFunc(func() {
		_ = relay.Process.Signal(syscall.SIGTERM)
		_ = relay.Wait()
	})
	h.Cleanup(h.stop)
	h.await("the relay is ready", func() bool {
		_, err := os.Stat(ready)
		return err == nil
	})
}

func (h *household) await(what string, isDone func() bool) {
	h.Helper()
	for deadline := time.Now().Add(patience); !isDone(); time.Sleep(50 * time.Millisecond) {
		require.True(h, time.Now().Before(deadline), "waited in vain until %s", what)
	}
}

func (h *household) token() string { return h.operator.must("cat /etc/sotto/tokens") }

func (h *household) pushCounts() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.pushes)
}

// A user has an identity, and a shell with its own home directory.
type user struct {
	h         *household
	home, key string
	identity  *crypto.Identity
	token     string
	stdin     string
}

func (h *household) newUser(token string) *user {
	home := h.TempDir()
	identity, err := crypto.LoadOrCreateIdentity(home + "/identity")
	require.NoError(h, err)
	return &user{h: h, home: home, key: identity.Public().String(), identity: identity, token: token}
}

func (u *user) try(script string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(u.h.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", u.h.localize(script))
	cmd.Dir = u.home
	cmd.Env = []string{
		"HOME=" + u.home, "TMPDIR=" + u.home, "PATH=" + u.h.programDir + ":" + os.Getenv("PATH"), "SOTTO_RELAY=" + u.h.url,
		"SOTTO_IDENTITY=" + u.home + "/identity", "SOTTO_TOKEN=" + u.token, "SOTTO_ADMIN=" + u.h.dir + "/admin.sock",
	}
	for name, value := range u.h.variables {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	var out, errOut bytes.Buffer
	cmd.Stdin = strings.NewReader(u.stdin)
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	cmd.WaitDelay = patience
	err = cmd.Run()
	u.h.Logf("%.8s$ %s\n%s%s", u.key, script, &errOut, &out)
	return strings.TrimSpace(out.String()), errOut.String(), err
}

// must runs words as a script, and returns its standard output.
func (u *user) must(words ...string) string {
	u.h.Helper()
	stdout, _, err := u.try(strings.Join(words, " "))
	require.NoError(u.h, err)
	return stdout
}

// mustFail returns the standard error of a script.
func (u *user) mustFail(words ...string) string {
	u.h.Helper()
	_, stderr, err := u.try(strings.Join(words, " "))
	require.Error(u.h, err)
	return stderr
}

func (h *household) find(pattern, text string) string {
	h.Helper()
	require.Regexp(h, pattern, text)
	return regexp.MustCompile(pattern).FindString(text)
}

// admit lets newcomers join by a link that u has made.
func (u *user) admit(link string, newcomers ...*user) {
	u.h.Helper()
	for _, newcomer := range newcomers {
		u.must("sotto recv --follow & trap 'kill $!; wait' EXIT;",
			"HOME="+newcomer.home, "SOTTO_IDENTITY="+newcomer.home+"/identity", "SOTTO_TOKEN="+newcomer.token,
			"timeout 100 sotto group join --wait --as Gran", link)
	}
}

// accept accepts the only invitation that u has.
func (u *user) accept() {
	u.must("sotto group join", u.h.find(`[0-9a-f]{64}/[0-9a-f]{32}`, u.must("sotto group list --json 2>&1")))
}

// subscribe turns on the notifications of a group, on another device.
func (u *user) subscribe(group string) {
	h := u.h
	row := h.find(`"name":"`+group+`".*`, u.must("sotto group list --json"))
	owner, id, err := client.ParseGroupName(h.find(`[0-9a-f]{64}/[0-9a-f]{32}`, row))
	require.NoError(h, err)
	ctx, cancel := context.WithTimeout(h.Context(), patience)
	defer cancel()
	c, err := dial.Connect(ctx, h.url, u.identity, &dial.Options{Token: u.token, Configure: func(config *client.Config) {
		config.Secondary = true
		config.Store = inbox.NewMemoryState(nil)
	}})
	require.NoError(h, err)
	defer c.Close()
	log, err := history.Open(ctx, c.Group(owner, id), chat.LogName, nil)
	require.NoError(h, err)
	require.NoError(h, push.Subscribe(ctx, c, push.Subscription{Endpoint: h.pushURL + "/" + u.key, Logs: []*history.Log{log}}))
}
