//go:build long || medium

package main

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestSendAndReceive(t *testing.T) {
	t.Parallel()
	config := home(t)
	r := runRelay(t)
	bob, to := person(t)
	file := filepath.Join(t.TempDir(), "notes.txt")
	require.NoError(t, os.WriteFile(file, []byte("contents"), 0o644))
	send := func(stdin string, args ...string) result {
		t.Helper()
		return sottoIn(t, stdin, environment{"SOTTO_RELAY": r.url}, append([]string{"send"}, args...)...)
	}

	first := send("hello\nworld\n", to)
	require.Zero(t, first.code, first.errOut)
	assert.Regexp(t, `^the text: stored for `+to[:8]+` \((\w+ ){5}\w+\)\n$`, first.out)
	assert.Contains(t, first.errOut, "created your identity in "+config)
	assert.Contains(t, first.errOut, "first contact with "+r.url)
	assert.Contains(t, first.errOut, r.key)

	second := send("", "--json", to, "-m", "\x1b[2Jevil\u202e", file, file)
	require.Zero(t, second.code, second.errOut)
	assert.Regexp(t, `^sotto: warning: .*never seen.*\nsotto: .*a restart loses it.*\nsotto: sealed without post-quantum protection.*\n$`, second.errOut, "once, and the relay is known")
	var receipts []struct{ To, ID, Status, Type, Name string }
	for line := range strings.Lines(second.out) {
		receipts = append(receipts, struct{ To, ID, Status, Type, Name string }{})
		require.NoError(t, json.Unmarshal([]byte(line), &receipts[len(receipts)-1]))
	}
	require.Len(t, receipts, 3)
	assert.Equal(t, "stored", receipts[2].Status)
	assert.Equal(t, "notes.txt", receipts[2].Name)
	assert.Len(t, receipts[0].ID, 32)
	require.Zero(t, send("", "--signed", "-m", "signed", to).code)
	require.Zero(t, send("", "--clear", "-m", "clear", to).code)

	dir := filepath.Join(t.TempDir(), "made", "later")
	got := sotto(t, "recv", "--relay", r.url, "--identity", bob, "--dir", dir, idle)
	require.Zero(t, got.code, got.errOut)
	var me struct{ Address, Fingerprint string }
	require.NoError(t, json.Unmarshal([]byte(sotto(t, "id", "--json").out), &me))
	from := me.Address[:8] + " (" + me.Fingerprint + ")"
	assert.Equal(t, from+": hello\n    world\n"+
		from+`: \x1b[2Jevil\u202e`+"\n"+
		from+": file of 8 bytes, saved as "+filepath.Join(dir, "notes.txt")+"\n"+
		from+": file of 8 bytes, saved as "+filepath.Join(dir, "notes (2).txt")+"\n"+
		from+" [signed]: signed\n"+
		from+" [clear]: clear\n", got.out)
	saved, err := os.ReadFile(filepath.Join(dir, "notes (2).txt"))
	require.NoError(t, err)
	assert.Equal(t, "contents", string(saved))

	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, idle)
	assert.Equal(t, result{}, got, "nothing twice")

	require.Zero(t, send("", "-m", "\u009b", to, file).code)
	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, "--json", idle)
	require.Zero(t, got.code, got.errOut)
	lines := strings.Split(got.out, "\n")
	require.Len(t, lines, 3)
	assert.Contains(t, lines[0], `"text":"\u009b"`)
	assert.Contains(t, lines[0], me.Address)
	assert.Contains(t, lines[1], strconv.Quote(filepath.Join(config, "files", "notes.txt")))

	log := r.errOut.String()
	for _, secret := range []string{"hello", "contents", "evil", me.Address, to} {
		assert.NotContains(t, log, secret)
	}
}

func TestSendFails(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	config := home(t)
	r := runRelay(t)
	_, to := person(t)
	require.Zero(t, sotto(t, "send", "--relay", r.url, "-m", "x", to).code)
	dir := t.TempDir()
	write := func(name string, size int64, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Truncate(path, size))
		require.NoError(t, os.Chmod(path, mode))
		return path
	}
	huge, full := write("huge", console.MaxMessage+1, 0o600), write("full", console.MaxMessage, 0o600)
	openIdentity, _ := person(t)
	require.NoError(t, os.Chmod(openIdentity, 0o644))
	known := filepath.Join(dir, "known")
	require.NoError(t, os.WriteFile(known, []byte("junk\n"), 0o600))
	closed := testenv.FreeAddress(t)
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	legacy := httptest.NewServer(ws.Handler(transport.HandlerFunc(beLegacy), nil))
	defer legacy.Close()
	_, other := person(t)

	for _, c := range []struct {
		name, stdin, args, want string
	}{
		{"no relay", "x", "--relay ws://" + closed, "cannot reach the relay at ws://127.* connection refused; is it running"},
		{"no such host", "x", "--relay ws://no-such-host.invalid", "cannot reach the relay"},
		{"another server", "x", "--relay ws://" + plain.Listener.Addr().String(), "cannot reach the relay.*status 404"},
		{"legacy relay", "x", "--relay ws://" + legacy.Listener.Addr().String(), "only the old handshake"},
		{"pinned key", "x", "--relay-key " + other, "has the key " + r.key + ", not the one in --relay-key"},
		{"no text", "", "", "text is empty"},
		{"only a newline", "\n", "", "text is empty"},
		{"binary", "\x1f\x8b\x08\x00\x03", "", "binary data; send it as a file"},
		{"endless text", strings.Repeat("x", console.MaxMessage+2), "", "standard input is too large"},
		{"no file", "", filepath.Join(dir, "none"), "cannot send: .*no such file"},
		{"a device", "", os.DevNull, "not a regular file"},
		{"a large file to somebody who is away", "", "--until read --timeout 1s " + huge, "huge makes no progress: the recipient must be online"},
		{"one that is too large when sealed", "", "--until read --timeout 1s " + full, "full makes no progress"},
		{"a large file that is signed only", "", "--signed " + huge, "huge is too large"},
		{"one that is too large when signed", "", "--signed " + full, "full is too large"},
		{"one of two files", "", full + " " + os.DevNull, "not a regular file"},
		{"no identity", "x", "--identity " + filepath.Join(dir, "me"), "create it with sotto id --identity"},
		{"an open identity", "x", "--identity " + openIdentity, "chmod 600"},
		{"an identity that is a directory", "x", "--identity " + dir, "identity file"},
		{"damaged known relays", "x", "--known-relays " + known, "known:1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.want == "chmod 600" {
				needsUnix(t, "permission bits")
			}
			args := append([]string{"send", to}, strings.Fields(c.args)...)
			got := sottoIn(t, c.stdin, environment{"SOTTO_RELAY": r.url}, args...)
			assert.Equal(t, cli.ExitFailed, got.code, got.errOut)
			assert.Empty(t, got.out)
			assert.Regexp(t, `^(sotto: warning: .* has never seen .*\n)?sotto: .*`+portable(c.want)+`.*\n$`, got.errOut)
		})
	}

	t.Run("a relay that has changed its key", func(t *testing.T) {
		text, err := os.ReadFile(filepath.Join(config, "known_relays"))
		require.NoError(t, err)
		swapped := strings.ReplaceAll(string(text), r.key, other)
		require.NoError(t, os.WriteFile(filepath.Join(config, "known_relays"), []byte(swapped), 0o600))
		got := sotto(t, "send", "--relay", r.url, "-m", "x", to)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Regexp(t, `has the key `+r.key+`, but had `+other+` before: .* delete each line with the old key in .*known_relays`, got.errOut)
	})
}

// TestSilentRelay checks that --timeout ends what does not end by itself.
func TestSilentRelay(t *testing.T) {
	t.Parallel()
	home(t)
	_, to := person(t)
	silent := httptest.NewServer(ws.Handler(transport.HandlerFunc(func(c transport.Conn) { _, _, _ = c.Read() }), nil))
	defer silent.Close()
	url := "ws://" + silent.Listener.Addr().String()
	for _, args := range [][]string{{"send", "-m", "x", to}, {"recv"}} {
		got := sotto(t, append(args, "--relay", url, "--timeout", "100ms")...)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Contains(t, got.errOut, "within --timeout")
	}
}

// TestSendTakesNothing checks that what waits for an identity is there after it has
// sent, to itself too.
func TestSendTakesNothing(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	friend, _ := person(t)
	var me struct{ Address string }
	require.NoError(t, json.Unmarshal([]byte(sotto(t, "id", "--json").out), &me))
	for i := range 10 {
		got := sotto(t, "send", "--relay", r.url, "--identity", friend, "-m", fmt.Sprint("waits ", i), me.Address)
		require.Zero(t, got.code, got.errOut)
	}
	for range 3 {
		got := sotto(t, "send", "--relay", r.url, "-m", "to myself", me.Address)
		require.Zero(t, got.code, got.errOut)
	}
	got := sotto(t, "recv", "--relay", r.url, idle)
	require.Zero(t, got.code, got.errOut)
	var texts []string
	for line := range strings.Lines(got.out) {
		_, text, _ := strings.Cut(line, ": ")
		texts = append(texts, strings.TrimSpace(text))
	}
	var want []string
	for i := range 10 {
		want = append(want, fmt.Sprint("waits ", i))
	}
	assert.Equal(t, append(want, "to myself", "to myself", "to myself"), texts)
	assert.Equal(t, result{}, sotto(t, "recv", "--relay", r.url, idle), "nothing twice")
}

func TestSendWaitsUntilStored(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.start("", "recv", "--follow")
		time.Sleep(time.Second)
		defer bob.net.Suspend()()
		start := time.Now()
		for _, flag := range []string{"--signed=false", "--signed", "--clear"} {
			got := ann.succeeds("send", flag, bob.address, "-m", "x")
			assert.Contains(t, got.out, "stored for")
			assert.Empty(t, got.errOut)
		}
		assert.Less(t, time.Since(start), time.Second)
	})
}

func TestSendStream(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		_, data := large(t, console.MaxMessage+1)
		ann.start("\xff\n", "send", bob.address, "-").exits(0)
		ann.start(string(data), "send", bob.address, "-", "--name", "dump", "--timeout=1s").exits(0)
		bob.succeeds("recv")
		bob.has("stdin", []byte("\xff\n"))
		bob.has("dump", data)
	})
}

func TestSendFolder(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		dir := filepath.Join(ann.dir, "photos")
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "empty"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "a"), []byte("content"), 0o600))
		testenv.Symlink(t, "../outside", filepath.Join(dir, "link"))
		ann.succeeds("send", bob.address, dir+"/.")
		bob.succeeds("recv")
		f, err := os.Open(filepath.Join(bob.dir, "photos.tar"))
		require.NoError(t, err)
		defer f.Close()
		got, archive := map[string]string{}, tar.NewReader(f)
		for h, err := archive.Next(); err != io.EOF; h, err = archive.Next() {
			require.NoError(t, err)
			data, err := io.ReadAll(archive)
			require.NoError(t, err)
			got[h.Name] = h.Linkname + string(data)
		}
		assert.Equal(t, map[string]string{"photos/": "", "photos/a": "content", "photos/empty/": "", "photos/link": "../outside"}, got)
	})
}

func TestSendOverQuota(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--limit", "brep-inbox-sender-bytes=4500000")
	_, to := person(t)
	film, _ := large(t, 5<<20)
	send := start(t, "send", "--relay", r.url, to, film)
	send.wants(&send.errOut, "exceeds the relay's quota.*must be online.*sotto share --link")
	photo, _ := large(t, 3<<20)
	got := start(t, "send", "--relay", r.url, to, photo, photo).exits(cli.ExitFailed)
	assert.Contains(t, got.errOut, "stores no more from you")
}

func TestRejectedWithState(t *testing.T) {
	t.Parallel()
	home(t)
	_, to := person(t)
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	got := start(t, "send", "--state", "--relay", "ws://"+web.Listener.Addr().String(), to, "-m", "x").exits(cli.ExitFailed)
	assert.Regexp(t, "404.*--relay", got.errOut)
	assert.NotContains(t, got.errOut, "tried again")
}

func TestSendLargeFileTwice(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, data := large(t, console.MaxMessage+1)
		ann.succeeds("send", bob.address, path)
		ann.succeeds("send", bob.address, path)
		bob.succeeds("recv")
		bob.has(files.NumberedName(filepath.Base(path), 2), data)
	})
}

func TestUntil(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	got := sotto(t, "send", "--relay", r.url, "--until", "stored", "-m", "x", to)
	require.Zero(t, got.code, got.errOut)
	assert.Contains(t, got.out, "stored for "+to[:8])
	got = sotto(t, "send", "--relay", r.url, "--until", "read", "--timeout", "2s", to, "-m", "x")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "the text was not read within --timeout; it may still arrive")
	recv := start(t, "recv", "--follow", "--relay", r.url, "--identity", bob)
	recv.wants(&recv.out, "x")
	got = sotto(t, "send", "--relay", r.url, "--until", "read", "-m", "x", to)
	require.Zero(t, got.code, got.errOut)
	assert.Contains(t, got.out, "read by "+to[:8])
}

func TestReceiptsOfARelayInMemory(t *testing.T) {
	t.Parallel()
	home(t)
	synctest.Test(t, func(t *testing.T) {
		srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
		t.Cleanup(func() {
			_ = srv.Close()
			time.Sleep(time.Minute) // for connections that linger
		})
		handler := ws.Handler(srv.Speak(brep.Dialect{Identity: testenv.Identity(t)}), nil)
		ann, bob := newUser(t, handler), newUser(t, handler)
		bob.start("", "recv", "--follow")
		time.Sleep(time.Second)
		defer bob.net.Suspend()() // so that no read receipt overtakes the relay's

		got := ann.succeeds("send", "--signed", "-m", "x", bob.address)
		assert.Contains(t, got.out, "handed to a connection of "+bob.address[:8], "a relay in memory is not asked to store it")
		got = ann.succeeds("send", "--until", "handed", "-m", "x", bob.address)
		assert.Contains(t, got.out, "stored for "+bob.address[:8], "although the recipient is online")
	})
}

func TestSendToPairing(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t)
	bob, to := person(t)
	show := func(args ...string) result {
		return sotto(t, append([]string{"id", "--pairing", "--identity", bob}, args...)...)
	}
	got := show("--relay", r.url)
	require.Zero(t, got.code, got.errOut)
	assert.Regexp(t, `(?m)^address      `+to+`$`, got.out)
	_, text, _ := strings.Cut(strings.TrimSpace(got.out), "pairing      ")
	pairing, err := crypto.ParsePairing(text)
	require.NoError(t, err)
	assert.Equal(t, to, pairing.Key.String())
	assert.Equal(t, r.key, pairing.Relay.String())
	assert.Equal(t, r.url, pairing.URL())
	assert.NotZero(t, pairing.Card)
	got = show("--relay", r.url, "--json", "--relay-key", r.key)
	require.Zero(t, got.code, got.errOut)
	assert.Contains(t, got.out, `"pairing":"sotto://`)
	got = show("--relay", r.url+"/%41")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "cannot put "+r.url+"/%41")

	known := filepath.Join(t.TempDir(), "known")
	got = sotto(t, "send", "--known-relays", known, text, "-m", "hello")
	require.Zero(t, got.code, got.errOut)
	assert.NotContains(t, got.errOut, "first contact with", "its key is in the string")
	got = sotto(t, "recv", "--relay", r.url, "--identity", bob, idle)
	assert.Contains(t, got.out, ": hello\n")

	wrong := pairing
	wrong.Relay = pairing.Key
	got = sotto(t, "send", wrong.String(), "-m", "hello")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "has the key "+r.key)

	promised := pairing
	promised.Card = 1 << 62
	got = sotto(t, "send", promised.String(), "-m", "hello")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "nothing was sent to "+to[:8]+": ")
	assert.Contains(t, got.errOut, "with --forget-card")
}

// TestStdinIsLeft checks that an interrupted send does not wait for its input.
func TestStdinIsLeft(t *testing.T) {
	t.Parallel()
	home(t)
	_, to := person(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	in, keep := io.Pipe()
	defer keep.Close()
	var errOut bytes.Buffer
	assert.Equal(t, cli.ExitFailed, cli.Run(ctx, program, newConsole(t, in, io.Discard, &errOut, environment{}), []string{"sotto", "send", to}))
	assert.Contains(t, errOut.String(), "interrupted, and nothing was sent")
}

func TestPairingThroughOwnRelay(t *testing.T) {
	t.Parallel()
	home(t)
	theirs := runRelay(t, "--mesh", "open", "--mesh-private-addresses")
	ours := runRelay(t, "--peer", theirs.url+"#"+theirs.key, "--mesh-private-addresses")
	bob, _ := person(t)
	words := strings.Fields(sotto(t, "id", "--identity", bob, "--pairing", "--relay", theirs.url).out)
	unlinked := sotto(t, "send", "-m", "hi", "--relay", runRelay(t).url, words[len(words)-1])
	assert.Equal(t, 1, unlinked.code)
	assert.Contains(t, unlinked.errOut, "not linked with "+theirs.url)
	recv := start(t, "recv", "--identity", bob, "--relay", theirs.url, "--follow")
	require.EventuallyWithT(t, func(c *assert.CollectT) { // until the relays are linked
		got := sotto(t, "send", "-m", "hi", "--relay", ours.url, words[len(words)-1])
		assert.Zero(c, got.code, got.errOut)
		assert.Contains(c, recv.out.String(), ": hi\n")
	}, wait, 100*time.Millisecond)
}
