package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

const beProgram = "TEST_AS_PROGRAM"

// How long to wait for what other goroutines do, and how often to look.
const (
	wait = time.Minute
	tick = 5 * time.Millisecond
)

// program describes the commands. It holds no state, so all tests share it.
var program = rootCommand()

// homes maps the name of a running top-level test to its function for the user's configuration directory.
var homes sync.Map

// home gives the test a configuration directory of its own, and returns sotto's directory in it.
func home(t *testing.T) string {
	dir := t.TempDir()
	setHome(t, func() (string, error) { return dir, nil })
	return filepath.Join(dir, "sotto")
}

func setHome(t *testing.T, userConfigDir func() (string, error)) {
	homes.Store(topLevelName(t), userConfigDir)
	t.Cleanup(func() { homes.Delete(topLevelName(t)) })
}

func topLevelName(t *testing.T) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// newConsole returns a Console that sees nothing of the real environment.
func newConsole(t *testing.T, stdin io.Reader, stdout, stderr io.Writer, env environment) *console.Console {
	con := console.New(stdin, stdout, stderr)
	con.LookupEnv = env.lookup
	con.UserConfigDir = func() (string, error) { return "", errors.New("the test has not called home") }
	if dir, ok := homes.Load(topLevelName(t)); ok {
		con.UserConfigDir = dir.(func() (string, error))
	}
	return con
}

// parse parses a command line without running it.
func parse(t *testing.T, env environment, args ...string) (cmd *cli.Context, warnings string, err error) {
	var stderr strings.Builder
	cmd, err = cli.Parse(t.Context(), program, newConsole(t, nil, io.Discard, &stderr, env), append([]string{"sotto"}, args...))
	return cmd, stderr.String(), err
}

// eachCommand calls f for every command below the program, with its path and its own and inherited flags.
func eachCommand(f func(path []string, command *cli.Command, flags []cli.Flag)) {
	var walk func([]string, *cli.Command, []cli.Flag)
	walk = func(parent []string, group *cli.Command, inherited []cli.Flag) {
		for _, command := range group.Commands {
			path, flags := slices.Clip(slices.Concat(parent, []string{command.Name})), slices.Concat(inherited, command.Flags)
			f(path, command, flags)
			walk(path, command, flags)
		}
	}
	walk(nil, program, nil)
}

// A result is what a run ended with.
type result struct {
	code        int
	out, errOut string
}

type environment map[string]string

func (e environment) lookup(key string) (string, bool) {
	v, ok := e[key]
	return v, ok
}

func sotto(t *testing.T, args ...string) result { return sottoIn(t, "", nil, args...) }

func sottoIn(t *testing.T, stdin string, env environment, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	var out, errOut bytes.Buffer
	code := cli.Run(ctx, program, newConsole(t, strings.NewReader(stdin), &out, &errOut, env), append([]string{"sotto"}, args...))
	return result{code, out.String(), errOut.String()}
}

// A running program.
type running struct {
	t           *testing.T
	key, url    string // of the relay; of its last listener
	ready       serve.Readiness
	cancel      context.CancelFunc
	done        chan int
	out, errOut syncBuffer
}

// A syncBuffer may be read while it is written to.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

func start(t *testing.T, args ...string) *running { return startIn(t, nil, args...) }

func startIn(t *testing.T, env environment, args ...string) *running {
	t.Helper()
	return startWith(t, strings.NewReader(""), env, args...)
}

func startWith(t *testing.T, stdin io.Reader, env environment, args ...string) *running {
	return startDialing(t.Context(), t, nil, stdin, env, args...)
}

// startDialing starts a command whose account connects through dial, unless that is nil.
func startDialing(ctx context.Context, t *testing.T, dial transport.Dialer, stdin io.Reader, env environment, args ...string) *running {
	ctx, cancel := context.WithCancel(ctx)
	r := &running{t: t, cancel: cancel, done: make(chan int, 1)}
	con := newConsole(t, stdin, &r.out, &r.errOut, env)
	con.Dial = dial
	go func() { r.done <- cli.Run(ctx, program, con, append([]string{"sotto"}, args...)) }()
	t.Cleanup(func() { r.end() })
	return r
}

// end interrupts the program and returns its exit code.
func (r *running) end() int {
	r.cancel()
	return r.wait()
}

// wait returns the program's exit code when it has one.
func (r *running) wait() int {
	code := <-r.done
	r.done <- code
	return code
}

// exits waits for the program to exit with code.
func (r *running) exits(code int) result {
	r.t.Helper()
	got := <-r.done
	r.done <- got
	require.Equal(r.t, code, got, r.errOut.String())
	return result{got, r.out.String(), r.errOut.String()}
}

// wants waits until what is written matches.
func (r *running) wants(b *syncBuffer, pattern string) {
	r.t.Helper()
	re := regexp.MustCompile(pattern)
	require.Eventually(r.t, func() bool { return re.MatchString(b.String()) }, wait, tick, "want %s in:\n%s", pattern, b)
}

// runRelay starts a relay and returns when it accepts connections. Without --data or --cluster, it is in memory.
func runRelay(t *testing.T, args ...string) *running {
	t.Helper()
	if !slices.Contains(args, "--data") && !slices.Contains(args, "--cluster") {
		args = append([]string{"--memory"}, args...)
	}
	return runRelayIn(t, nil, args...)
}

// runRelayIn is like runRelay, but has an environment and leaves the store to the arguments.
func runRelayIn(t *testing.T, env environment, args ...string) *running {
	t.Helper()
	file := filepath.Join(t.TempDir(), "ready")
	r := startIn(t, env, append([]string{"serve", "--listen", "ws://127.0.0.1:0", "--ready", file}, args...)...)
	require.Eventually(t, func() bool { _, err := os.Stat(file); return err == nil || len(r.done) > 0 }, wait, tick, "%s", &r.errOut)
	require.FileExists(t, file, "%s", &r.errOut)
	r.ready = awaitReady(t, file)
	r.key, r.url = r.ready.Key, r.ready.Listeners[len(r.ready.Listeners)-1].URL
	return r
}

func awaitReady(t *testing.T, file string) (ready serve.Readiness) {
	t.Helper()
	var text []byte
	// Windows shows the file before its renaming has ended, but does not open it yet.
	require.Eventually(t, func() bool { text, _ = os.ReadFile(file); return text != nil }, wait, tick)
	require.NoError(t, json.Unmarshal(text, &ready))
	return ready
}

// person makes an identity and returns its file and address.
func person(t *testing.T) (file, address string) {
	t.Helper()
	id := testenv.Identity(t)
	file = filepath.Join(t.TempDir(), "identity")
	require.NoError(t, id.Save(file))
	return file, id.String()
}

// process returns the program as a process of its own, not started, with a home
// and environment of its own.
func process(t *testing.T, home string, env []string, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, args...)
	cmd.Env = append([]string{
		beProgram + "=1", "HOME=" + home, "XDG_CONFIG_HOME=" + home, "AppData=" + home,
		"GORACE=atexit_sleep_ms=0", // the race detector would have each process end a second later
	}, env...)
	cmd.Stderr = new(bytes.Buffer)
	return cmd
}

const idle = "--idle=600ms"

func request(t *testing.T, method, url string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	require.NoError(t, err)
	web := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
	}}
	resp, err := web.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

func fileWith(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// large makes a file that fits into no message.
func large(t *testing.T, size int) (path string, data []byte) {
	t.Helper()
	data = make([]byte, size)
	_, _ = mathrand.NewChaCha8([32]byte{1}).Read(data)
	path = filepath.Join(t.TempDir(), "film.mp4")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path, data
}

// A shortWriter takes so many writes, and then is closed.
type shortWriter struct {
	strings.Builder
	lines int
}

func (w *shortWriter) Write(b []byte) (int, error) {
	if w.lines == 0 {
		return 0, io.ErrClosedPipe
	}
	w.lines--
	return w.Builder.Write(b)
}

// certFiles are a certificate that is its own authority, and its key.
type certFiles struct{ cert, key string }

// params returns them as parameters of --listen.
func (c certFiles) params() string { return "?cert=" + c.cert + "&key=" + c.key }

// newCert makes a certificate for localhost that is valid for a time from now on.
func newCert(t *testing.T, dir, name string, valid time.Duration) certFiles {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 100))
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    time.Now().Add(-48 * time.Hour),
		NotAfter:     time.Now().Add(valid),
		DNSNames:     []string{"localhost"},
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:         true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	c := certFiles{filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")}
	for file, block := range map[string]*pem.Block{
		c.cert: {Type: "CERTIFICATE", Bytes: der},
		c.key:  {Type: "PRIVATE KEY", Bytes: pkcs8},
	} {
		require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
	}
	return c
}

// requireTool returns the path of a program. Without it the test is skipped, or fails if
// SOTTO_REQUIRE_TOOLS is set, as in CI.
func requireTool(t *testing.T, name string) string {
	path, err := exec.LookPath(name)
	if err != nil && os.Getenv("SOTTO_REQUIRE_TOOLS") == "" {
		t.Skip(err)
	}
	require.NoError(t, err)
	return path
}
