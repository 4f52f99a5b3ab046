//go:build (long || medium) && unix

package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/ws"
)

var printedCode = regexp.MustCompile(`sotto get ([^\s"]+)`)

// sharedCode waits for the code that share prints.
func (r *running) sharedCode() string {
	r.t.Helper()
	r.wants(&r.out, printedCode.String())
	return printedCode.FindStringSubmatch(r.out.String())[1]
}

func (u *user) startReading(stdin io.Reader, args ...string) *running {
	return startDialing(u.t.Context(), u.t, u.dial, stdin, environment{"SOTTO_DIR": u.dir}, args...)
}

// silence returns a standard input that waits for what is written.
func silence(t *testing.T) (io.Reader, *io.PipeWriter) {
	r, w := io.Pipe()
	t.Cleanup(func() { _ = w.Close() })
	return r, w
}

// awkwardFolder returns a folder named tree that has all kinds of entries and names.
func awkwardFolder(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "tree")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "a", "empty"), 0o755))
	_, data := large(t, 300<<10)
	names := []string{"line\nbreak", "-rf", " ", `back\slash:*`, "\x1b[2J", "ünï", ".hidden", strings.Repeat("x", 255), "a/b"}
	if runtime.GOOS == "linux" {
		names = append(names, "\xff\xfe")
	}
	for i, name := range names {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), data[:i*i], 0o600))
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "run"), data, 0o700))
	require.NoError(t, os.Link(filepath.Join(dir, "a/b"), filepath.Join(dir, "hard")))
	for name, target := range map[string]string{"inside": "a/b", "outside": "/", "dangling": "../nowhere"} {
		require.NoError(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	for _, readOnly := range []string{dir, filepath.Join(dir, "a")} {
		require.NoError(t, os.Chmod(readOnly, 0o500))
	}
	return dir
}

// describeTree returns what must be equal in two copies of a folder. It makes the folder removable.
func describeTree(t *testing.T, dir string) map[string]string {
	tree := make(map[string]string)
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		require.NoError(t, err)
		text := fmt.Sprint(info.Mode()&^0o077, info.ModTime().UnixNano())
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			text, err = os.Readlink(path)
		case fs.ModeDir:
			err = os.Chmod(path, 0o700)
		default:
			data, readErr := os.ReadFile(path)
			text, err = fmt.Sprintf("%s %x", text, sha256.Sum256(data)), readErr
		}
		tree[path[len(dir):]] = text
		return err
	}))
	return tree
}

func TestShareOverSlowLinkThatIsCut(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		dir := awkwardFolder(t)
		ann.throttle(0)
		bob.throttle(0)
		share := ann.start("", "share", dir, "--json")
		get := bob.start("", "get", share.sharedCode(), "--yes")
		for _, u := range []*user{ann, bob} {
			time.Sleep(15 * time.Second)
			require.Empty(t, get.done, "%s", &get.errOut)
			u.net.Cut()
		}
		got, shared := get.exits(0), share.exits(0)
		assert.Equal(t, describeTree(t, dir), describeTree(t, filepath.Join(bob.dir, "tree")))
		assert.Equal(t, []string{"tree"}, bob.files())
		assert.Equal(t, "saved "+filepath.Join(bob.dir, "tree")+"\n", got.out)
		assert.Regexp(t, `^\{"type":"code","code":"\d{4}-\w+-\w+@.*\n\{"type":"connected"\}\n(\{"type":"progress".*\n)+\{.*"type":"done"\}\n$`, shared.out)
		assert.Regexp(t, `"done":[1-9]`, shared.out)
		assert.Equal(t, 1, strings.Count(shared.errOut, "works only on this machine"))
		assert.Regexp(t, "links such as tree/dangling point outside", shared.errOut)
		assert.NotContains(t, shared.errOut+got.errOut, "limits this transfer")
	})
}

// The relay restarts while share waits, while get asks, and while a slow standard input is sent.
func TestShareOutlastsRestartsAndSlowPeople(t *testing.T) {
	t.Parallel()
	home(t)
	synctest.Test(t, func(t *testing.T) {
		var current atomic.Pointer[relay.Server]
		dialect := brep.Dialect{Identity: testenv.Identity(t)}
		restart := func() {
			if old := current.Swap(&relay.Server{Logger: slog.New(slog.DiscardHandler)}); old != nil {
				time.Sleep(time.Second)
				_ = old.Close()
				time.Sleep(3 * time.Minute)
			}
		}
		restart()
		t.Cleanup(restart)
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ws.Handler(current.Load().Speak(dialect), nil).ServeHTTP(w, r)
		})
		ann, bob := newUser(t, handler), newUser(t, handler)
		content, source := silence(t)
		answers, keyboard := silence(t)
		share := ann.startReading(content, "share", "-", "--name", "log")
		code := share.sharedCode()
		restart()
		get := bob.startReading(answers, "get", code)
		get.wants(&get.errOut, `log \(unknown size\)\nSave in .*\? \[y/n\] $`)
		restart()
		fmt.Fprintln(keyboard, " Yes")
		go func() {
			fmt.Fprint(source, "first, ")
			time.Sleep(4 * time.Minute)
			fmt.Fprint(source, "last")
			_ = source.Close()
		}()
		restart()
		get.exits(0)
		share.exits(0)
		bob.has("log", []byte("first, last"))
	})
}

func TestShareSeveralPaths(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		dir := t.TempDir()
		require.NoError(t, syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o600))
		args := []string{"share", "-m", "two\n\x1blines", "-", fileWith(t, "one"), fileWith(t, "two"), dir + "/."}
		many := t.TempDir()
		for _, name := range append(strings.Split("\aabcdefghijklmnopqrstuvwxyz", ""), ".profile") {
			args = append(args, filepath.Join(many, name))
			require.NoError(t, os.WriteFile(filepath.Join(many, name), nil, 0o600))
		}
		require.NoError(t, os.WriteFile(filepath.Join(bob.dir, "file"), []byte("mine"), 0o600))
		share := ann.start("piped", args...)
		number, _, _ := strings.Cut(share.sharedCode(), "@")
		got := bob.start("y\n", append([]string{"get", "sotto", "get"}, strings.Split(strings.ToUpper(number), "-")...)...).exits(0)
		assert.Contains(t, share.exits(0).errOut, "fifo is left out")
		for name, content := range map[string]string{"file": "mine", "file (3)": "one", "file (2)": "two", "stdin": "piped", ".profile": "", "\a": ""} {
			bob.has(name, []byte(content))
		}
		assert.DirExists(t, filepath.Join(bob.dir, filepath.Base(dir)))
		assert.Regexp(t, `(?s)file \(3 B\); that name exists.*\\a \(0 B\).*    p \(0 B\)\n    .profile \(0 B\)\n    and 11 more\n`, got.errOut)
		assert.True(t, strings.HasPrefix(got.out, "two\n\x1blines\nsaved "), got.out)
		assert.NotContains(t, got.out, "\a")
	})
}

func TestGetListsAStreamWithUnknownSize(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		share := ann.start("piped", "share", "-")
		assert.Contains(t, bob.succeeds("get", share.sharedCode(), "--yes", "--json").out, `"kind":"stream","size":-1`)
		share.exits(0)
	})
}

func TestShareFolderIntoItself(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		share := ann.start("", "share", bob.dir, "--name", "copy")
		bob.succeeds("get", share.sharedCode(), "--yes")
		bob.dir = filepath.Join(bob.dir, "copy")
		assert.Empty(t, bob.files())
	})
}

func TestShareFailures(t *testing.T) {
	t.Parallel()
	type scene struct {
		share, get *running
		ann        *user
		path       string
		keyboard   *io.PipeWriter
	}
	accept := func(s *scene) {
		fmt.Fprintln(s.keyboard, "y")
		time.Sleep(20 * time.Second)
	}
	for name, c := range map[string]struct {
		act              func(*scene) // while the question is shown
		sender, receiver string
	}{
		"declined":          {func(s *scene) { fmt.Fprintln(s.keyboard, "n") }, "receiver has stopped.*declined", "was declined"},
		"get ends early":    {func(s *scene) { s.get.cancel() }, "receiver has stopped.*interrupted", "interrupted"},
		"share ends early":  {func(s *scene) { s.share.cancel() }, "interrupted", "sender has stopped.*interrupted"},
		"get ends midway":   {func(s *scene) { accept(s); s.get.cancel() }, "receiver has stopped.*interrupted", "interrupted"},
		"share ends midway": {func(s *scene) { accept(s); s.share.cancel() }, "interrupted", "sender has stopped.*interrupted"},
		"share vanishes": {func(s *scene) { s.ann.status.Store(http.StatusBadGateway); s.ann.net.Cut() },
			"connection to .* was lost", "other side has not answered in time"},
		"file grows": {func(s *scene) { _ = os.Truncate(s.path, 1<<20); accept(s) }, "film.mp4: it has grown", "sender has stopped.*film.mp4: it has grown"},
		"file vanishes": {func(s *scene) { _ = os.Remove(s.path); accept(s) },
			"film.mp4: it was removed", "sender has stopped.*film.mp4: it was removed"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, ann, bob *user) {
				answers, keyboard := silence(t)
				s := &scene{ann: ann, keyboard: keyboard}
				s.path, _ = large(t, 400<<10)
				ann.throttle(0)
				s.share = ann.start("", "share", s.path)
				s.get = bob.startReading(answers, "get", s.share.sharedCode(), "--dir", filepath.Join(bob.dir, "new", "folder"))
				s.get.wants(&s.get.errOut, `\[y/n\]`)
				c.act(s)
				shared := s.share.exits(cli.ExitFailed)
				assert.Regexp(t, c.sender+".*\n$", shared.errOut)
				assert.LessOrEqual(t, strings.Count(shared.errOut, "retrying"), 2, "each cause is told once")
				got := s.get.exits(cli.ExitFailed).errOut
				assert.Regexp(t, c.receiver+".*\n$", got)
				if kept := keptFolder.FindStringSubmatch(got); kept != nil { // only if a block has arrived
					assert.Contains(t, name, "midway")
					require.NoError(t, os.RemoveAll(kept[1]))
					bob.dir = filepath.Dir(kept[1])
				}
				assert.Empty(t, bob.files())
			})
		})
	}
}

func TestShareCodes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		share := ann.start("", "share", "-m", "hello")
		code := share.sharedCode()
		assert.Contains(t, bob.start("", "get", code[:5]+"harbr-corn").exits(cli.ExitUsage).errOut, `"harbor"? See sotto get --help`)
		assert.Contains(t, bob.fails("get", code, "--dir", filepath.Join(fileWith(t, ""), "below")).errOut, "choose another --dir")
		assert.Equal(t, "hello\n", bob.succeeds("get", code).out, "neither has used up the code")
		share.exits(0)

		share = ann.start("", "share", "-m", "hello")
		code = share.sharedCode()
		wrong := code[:5] + "zoo-zoo"
		if strings.HasPrefix(code, wrong) {
			wrong = code[:5] + "zoo-zone"
		}
		const failed = "the code was wrong, or somebody else tried it"
		assert.Contains(t, bob.fails("get", wrong).errOut, failed)
		assert.Contains(t, share.exits(cli.ExitFailed).errOut, failed)
		late := bob.start("", "get", code)
		time.Sleep(3 * time.Second)
		assert.Contains(t, late.errOut.String(), "looking for the other side")
		assert.Regexp(t, "nobody is waiting with this code .* its relay; if", late.exits(cli.ExitFailed).errOut)
		assert.Contains(t, bob.fails("pair", code).errOut, "different identities")
		assert.Contains(t, ann.fails("share", "-m", "hello", "--expire", "1m").errOut, "nobody used it within 1m")
		assert.Empty(t, bob.files())
	})
}

func TestShareNamesTheByteRate(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		share := ann.startReading(rand.NewChaCha8([32]byte{}), "share", "-")
		get := bob.start("", "get", share.sharedCode(), "-y")
		time.Sleep(1600 * time.Millisecond)
		get.end()
		for _, r := range []result{get.exits(cli.ExitFailed), share.exits(cli.ExitFailed)} {
			assert.Equal(t, 1, strings.Count(r.errOut, "the relay limits this transfer to 16.0 MiB/s"), r.errOut)
			assert.Contains(t, r.errOut, "--direct on both sides")
		}
	})
}

func TestShareLocal(t *testing.T) {
	t.Parallel()
	config, dir := home(t), t.TempDir()
	env := environment{"SOTTO_TOKEN": "for-another-relay", "SOTTO_IDENTITY": "missing"}
	share := startIn(t, env, "share", "--local", "--listen", "127.0.0.1", "--qr", "-m", "a\x1bb", fileWith(t, "content"))
	code := share.sharedCode()

	_, url, _ := strings.Cut(code, "@")
	cfg, err := dial.Config(url, testenv.Identity(t), nil)
	require.NoError(t, err)
	cfg.Logger = slog.New(slog.DiscardHandler)
	stranger, err := client.New(t.Context(), cfg)
	require.NoError(t, err)
	_, err = stranger.Send(t.Context(), testenv.Identity(t).Public(), client.Text("keep this"))
	assert.ErrorAs(t, err, new(*client.RefusedError))
	_, err = stranger.Publish(t.Context(), "topic", []byte("keep this"))
	assert.ErrorAs(t, err, new(*client.RefusedError))
	require.NoError(t, stranger.Close())

	screen, tty, err := pty.Open()
	require.NoError(t, err)
	defer screen.Close()
	var errOut syncBuffer
	assert.Zero(t, cli.Run(t.Context(), program, newConsole(t, nil, tty, &errOut, env), []string{"sotto", "get", code, "--yes", "--dir", dir}))
	require.NoError(t, tty.Close())
	shown, _ := io.ReadAll(screen) // it ends with an error on Linux
	assert.Contains(t, string(shown), `a\x1bb`)
	assert.Equal(t, "The other side offers:\n    file (7 B)\n", slowSearch.ReplaceAllString(errOut.String(), ""))
	assert.FileExists(t, filepath.Join(dir, "file"))
	assert.Contains(t, share.exits(0).out, "████ ▄▄▄▄▄ █")
	assert.Contains(t, share.out.String(), "\nsending file\n")
	assert.Contains(t, sotto(t, "get", "1-zoo-zoo@tcp://"+testenv.FreeAddress(t), "--dir", dir).errOut, "if that command has ended")
	assert.NoDirExists(t, config, "neither an identity nor a relay's key is kept")
}

func TestGetRemembersNoRelayKey(t *testing.T) {
	t.Parallel()
	known := filepath.Join(home(t), "known_relays")
	identity, otherKey := person(t)
	for _, flags := range [][]string{nil, {"--known-relays", known}} {
		share := start(t, "share", "--local", "--listen", "127.0.0.1", "-m", "hi")
		args := append([]string{"get", share.sharedCode(), "--identity", identity}, flags...)
		if flags != nil {
			_, url, _ := strings.Cut(args[1], "@")
			writeConfig(t, known, url+" "+otherKey+"\n")
			assert.Contains(t, sotto(t, args...).errOut, "but had "+otherKey)
			assert.Contains(t, sotto(t, args[:4]...).errOut, "but had "+otherKey)
			require.NoError(t, os.Remove(known))
		}
		assert.NotContains(t, succeeds(t, nil, args...).errOut, "remembered")
		assert.NoFileExists(t, known)
		share.exits(0)
	}
}

func TestShareAtPrivateRelay(t *testing.T) {
	t.Parallel()
	home(t)
	const token = "secret-0123456789abcdef"
	identity, address := person(t)
	r := runRelay(t, "--tokens", fileWith(t, token), "--allow", fileWith(t, address))
	assert.Contains(t, sotto(t, "share", "-m", "hi", "--relay", r.url).errOut, "give --identity")
	share := start(t, "share", "-m", "hi", "--relay", r.url, "--identity", identity)
	args := []string{"get", share.sharedCode(), "--json", "--dir", t.TempDir()}
	assert.Regexp(t, `\); sotto withheld SOTTO_TOKEN, .* set SOTTO_RELAY=`+r.url+` .* with --token, or`, sottoIn(t, "", environment{"SOTTO_TOKEN": token}, args...).errOut)
	got := sottoIn(t, "", environment{"SOTTO_TOKEN": token, "SOTTO_RELAY": r.url}, args...)
	var line map[string]string
	require.NoError(t, json.NewDecoder(bytes.NewBufferString(got.out)).Decode(&line), got.errOut)
	assert.Equal(t, map[string]string{"type": "text", "text": "hi"}, line)
	share.exits(0)
}

func TestTextAloneHasNoProgress(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.net.Set(relaytest.Faults{Delay: 500 * time.Millisecond}, relaytest.Faults{})
		share := ann.start("", "share", "-m", "hi")
		assert.JSONEq(t, `{"type":"text","text":"hi"}`, bob.succeeds("get", share.sharedCode(), "--json").out)
		share.exits(0)
	})
}

func TestShareUsage(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"share":                              "nothing to share",
		"share a b --name c":                 "exactly one PATH",
		"share - --name ../c":                "without a directory",
		"share - -":                          "only one can be sent",
		"share missing":                      "text goes after -m",
		"share /dev/null":                    "not a regular file",
		"share - --expire 0s":                "--expire must be",
		"share - --listen 127.0.0.1:0":       "requires --local",
		"share - --local --relay ws://[::1]": "cannot be used with --relay",
		"share - --local --listen a:b":       "--listen must be",
		"get":                                "CODE is missing",
		"get -":                              "CODE is missing",
		"get 1-zoo-zoo --stdout --json":      "--stdout cannot be used with --json",
		"share . --exclude [":                "invalid pattern",
		"share main.go --exclude *.go":       "matches every PATH",
	} {
		r := sotto(t, strings.Fields(args)...)
		assert.NotZero(t, r.code, args)
		assert.Contains(t, r.errOut, want, args)
	}
	for text, want := range map[string]string{"": ":0", "9000": ":9000", "::1": "[::1]:0", "[::]:1": "[::]:1", "host": "host:0", "tcp://0.0.0.0:1": "0.0.0.0:1"} {
		got, err := parseLocalListen(text)
		assert.NoError(t, err, text)
		assert.Equal(t, want, got)
	}
}

func TestCodeForAnotherCommand(t *testing.T) {
	t.Parallel()
	home(t)
	for _, command := range []string{"", "recv", "share", "send"} {
		for _, code := range []string{"4821-harbor-corn", "4821 harbor corn", "4821-harbor-corn@ws://127.0.0.1:1"} {
			got := sotto(t, strings.Fields(command+" "+code)...)
			assert.Equal(t, cli.ExitUsage, got.code, command)
			assert.Regexp(t, "sotto get .* sotto pair", got.errOut, command)
			assert.NotContains(t, got.errOut, "harbor", command)
		}
	}
}
