//go:build (long || medium) && unix

package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/ws"
)

const itemsType = "application/x-tar; sotto=items"

var revokeCommand = regexp.MustCompile(`sotto (share --revoke .*)`)

// simulateFiles is like simulate, and also gives the test a function that counts the relay's segments.
func simulateFiles(t *testing.T, test func(t *testing.T, ann, bob *user, segments func() int)) {
	t.Parallel()
	home(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		srv := &relay.Server{
			Inbox: inbox.NewMemory(nil), State: inbox.NewMemoryState(nil), Files: blob.NewDir(dir),
			Logger: slog.New(slog.DiscardHandler),
		}
		srv.Limits.TransitBytes = 8 << 20 // for one slow upload at a time
		t.Cleanup(func() {
			_ = srv.Close()
			time.Sleep(time.Minute) // for connections that linger
		})
		handler := ws.Handler(srv.Speak(brep.Dialect{Identity: testenv.Identity(t)}), nil)
		test(t, newUser(t, handler), newUser(t, handler), func() int {
			time.Sleep(5 * time.Second) // simulated, for the network and the relay's deletions
			segments, err := filepath.Glob(filepath.Join(dir, "*", "*", "*"))
			require.NoError(t, err)
			return len(segments)
		})
	})
}

func (u *user) link(args ...string) string {
	u.t.Helper()
	return strings.TrimSpace(u.succeeds(append([]string{"share", "--link"}, args...)...).out)
}

// put stores a file as any program can, and returns its reference.
func (u *user) put(name, mediaType string, content []byte) string {
	c, err := client.New(u.t.Context(), &client.Config{Identity: testenv.Identity(u.t), Dial: u.dial, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(u.t, err)
	defer c.Close()
	ref, err := files.Put(u.t.Context(), c, bytes.NewReader(content), &files.Options{Name: name, Type: mediaType})
	require.NoError(u.t, err)
	return ref.String()
}

func TestLinkOfFile(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, segments func() int) {
		path, data := large(t, 100<<10)
		shared := ann.succeeds("share", "--link", path)
		assert.Regexp(t, `^http://127.0.0.1:8080/file/#[\w-]{178}\n$`, shared.out)
		assert.Contains(t, shared.errOut, "expires on "+time.Now().Add(7*24*time.Hour).Format(time.DateOnly))
		assert.Regexp(t, `(?s)only with sotto get.*only on this machine`, shared.errOut)
		assert.NotContains(t, shared.errOut, "shortened")

		assert.Contains(t, bob.fails("get", shared.out).errOut, "run this again, and add --yes")
		assert.Contains(t, bob.start("n\n", "get", shared.out).exits(cli.ExitFailed).errOut, "declined")
		assert.Empty(t, bob.files())
		got := bob.start(shared.out+"y\n", "get").exits(0)
		assert.Contains(t, got.errOut, "film.mp4 (100.0 KiB)")
		assert.Equal(t, "saved "+filepath.Join(bob.dir, "film.mp4")+"\n", got.out)
		bob.has("film.mp4", data)
		assert.Regexp(t, `"exists":true.*\n.*"type":"saved"`, bob.succeeds("get", shared.out, "--yes", "--json").out)
		assert.Len(t, bob.files(), 2)
		assert.Equal(t, string(data), bob.succeeds("get", shared.out, "--yes", "--stdout").out)

		assert.Contains(t, ann.fails("share", "--revoke", strings.Repeat("1", 32)).errOut, "has no file with this code")
		ann.succeeds(strings.Fields(revokeCommand.FindStringSubmatch(shared.errOut)[1])...)
		assert.Contains(t, bob.fails("get", shared.out, "--yes").errOut, "no longer has the file")
		assert.Zero(t, segments())
	})
}

func TestLinkLifetime(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		path := fileWith(t, "")
		assert.Contains(t, ann.succeeds("share", "--link", "--expire", "101y", path).errOut, "shortened")
		brief, once := ann.link("--expire", "1m", path), ann.link("--once", path)
		time.Sleep(2 * time.Minute)
		assert.Contains(t, bob.fails("get", brief, "--yes").errOut, "the link expired on")
		bob.start("n\n", "get", once).exits(cli.ExitFailed)
		bob.succeeds("get", once, "--yes")
		bob.has("file", nil)
		assert.Contains(t, bob.fails("get", once, "--yes").errOut, "no longer has the file")
	})
}

func TestLinkOfItems(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		dir := awkwardFolder(t)
		link := ann.link(dir)
		assert.Equal(t, 1, strings.Count(bob.start("y\n", "get", link).exits(0).errOut, "[y/n]"))
		assert.Equal(t, describeTree(t, dir), describeTree(t, filepath.Join(bob.dir, "tree")))

		own := filepath.Join(t.TempDir(), "own.tar")
		archive := []byte(bob.succeeds("get", link, "--yes", "--stdout").out)
		require.NoError(t, os.WriteFile(own, archive, 0o600))
		bob.succeeds("get", ann.link(own), "--yes")
		bob.has("own.tar", archive)

		link = ann.link(fileWith(t, "x"), filepath.Join(dir, ".hidden"))
		assert.Regexp(t, `(?s)files \(an archive.*\.hidden.*declined`, bob.start("y\nn\n", "get", link).exits(cli.ExitFailed).errOut)
		assert.Equal(t, []string{"own.tar", "tree"}, bob.files())
		bob.start("y\ny\n", "get", link).exits(0)
		assert.Equal(t, []string{".hidden", "file", "own.tar", "tree"}, bob.files())
	})
}

func TestLinkWaitsForSlowPeopleButNotForRelay(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		stdin, producer := silence(t)
		share := ann.startReading(stdin, "share", "--link", "-", "--json")
		time.Sleep(10 * time.Minute)
		_, data := large(t, 200<<10)
		_, _ = producer.Write(data)
		_ = producer.Close()
		var printed struct{ Link string }
		require.NoError(t, json.Unmarshal([]byte(regexp.MustCompile(`.*"type":"link".*`).FindString(share.exits(0).out)), &printed))

		stdin, keyboard := silence(t)
		get := bob.startReading(stdin, "get", printed.Link)
		time.Sleep(10 * time.Minute)
		bob.status.Store(http.StatusBadGateway)
		bob.net.Cut()
		_, _ = io.WriteString(keyboard, "y\n")
		assert.Contains(t, get.exits(cli.ExitFailed).errOut, "within --timeout")
		bob.status.Store(0)
		bob.succeeds("get", printed.Link, "--yes")
		bob.has("stdin", data)
		assert.Equal(t, []string{"stdin"}, bob.files())
	})
}

func TestUploadWaitsForItsTurn(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		path, _ := large(t, 1<<20)
		ann.net.Set(relaytest.Faults{Bandwidth: 16_000}, relaytest.Faults{})
		bob.net.Set(relaytest.Faults{Bandwidth: 16_000}, relaytest.Faults{})
		first, second := ann.start("", "share", "--link", path, "--timeout", "20s"), bob.start("", "share", "--link", path, "--timeout", "20s")
		first.exits(0)
		second.exits(0)
	})
}

func TestFailedUploadLeavesNothing(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, _ *user, segments func() int) {
		path, data := large(t, 5<<19)
		stdin, producer := silence(t)
		share := ann.startReading(stdin, "share", "--link", "-")
		_, _ = producer.Write(data)
		require.NotZero(t, segments())
		share.cancel()
		assert.Contains(t, share.exits(cli.ExitFailed).errOut, "sotto: interrupted\n")
		assert.Zero(t, segments())

		slow := relaytest.Faults{Bandwidth: 1 << 20}
		ann.net.Set(slow, slow)
		for _, shared := range []string{path, filepath.Dir(path)} {
			share = ann.start("", "share", "--link", shared)
			time.Sleep(time.Second / 2)
			require.NoError(t, os.Chtimes(path, time.Now(), time.Now()))
			got := share.exits(cli.ExitFailed)
			assert.Regexp(t, "sotto: no link was made.*film.mp4: it changed", got.errOut)
			assert.Empty(t, got.out)
			assert.Zero(t, segments())
		}

		require.NoError(t, os.Truncate(path, 3<<30))
		start := time.Now()
		for _, shared := range []string{path, filepath.Dir(path)} {
			assert.Contains(t, ann.fails("share", "--link", shared).errOut, "file-bytes")
		}
		assert.Less(t, time.Since(start), time.Second, "in simulated time, nothing was uploaded")
	})
}

func TestLinkResumes(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		path, data := large(t, 1<<20)
		link, slow := ann.link("--once", path), relaytest.Faults{Bandwidth: 100 << 10}
		bob.net.Set(slow, slow)
		interrupt := func(link string) (stage string) {
			get := bob.start("", "get", link, "--yes")
			time.Sleep(8 * time.Second)
			get.cancel()
			assert.Contains(t, get.exits(cli.ExitFailed).errOut, "repeat this command")
			return filepath.Join(bob.dir, bob.files()[0])
		}
		index, err := os.ReadFile(filepath.Join(interrupt(link), "index.json"))
		require.NoError(t, err)
		assert.Regexp(t, `^\{"version":2,"names":\["ZmlsbS5tcDQ="\],"link":"[0-9a-f]{32}"\}$`, string(index))

		// Neither a code nor another link with the same name takes it over.
		other := fileWith(t, "other")
		bob.succeeds("get", ann.start("", "share", other, "--name", "film.mp4").sharedCode(), "--yes")
		assert.Contains(t, bob.succeeds("get", ann.link(other, "--name", "film.mp4"), "--yes").errOut, "unfinished transfer of film.mp4")
		for _, name := range bob.files()[1:] {
			require.NoError(t, os.Remove(filepath.Join(bob.dir, name)))
		}

		start := time.Now()
		assert.NotContains(t, bob.succeeds("get", link, "--yes").errOut, "starting again")
		assert.Less(t, time.Since(start), 6*time.Second, "in simulated time, all of it takes 10 s")
		bob.has("film.mp4", data)
		require.Len(t, bob.files(), 1)

		require.NoError(t, os.Remove(filepath.Join(bob.dir, "film.mp4")))
		link = ann.link(path)
		require.NoError(t, os.WriteFile(filepath.Join(interrupt(link), "download"), make([]byte, 2<<20), 0o600))
		assert.Contains(t, bob.succeeds("get", link, "--yes").errOut, "starting again")
		bob.has("film.mp4", data)
		assert.Len(t, bob.files(), 1)
	})
}

func TestHostileLinks(t *testing.T) {
	simulateFiles(t, func(t *testing.T, ann, bob *user, _ func() int) {
		for name, saved := range map[string]string{"": "file", "..": "_", "../up": ".._up", "/abs": "_abs", "a\x1b[2J\n\x00": "a_[2J__"} {
			got := bob.succeeds("get", ann.put(name, "", []byte("x")), "--yes")
			assert.NotContains(t, got.out+got.errOut, "\x1b")
			require.Equal(t, []string{saved}, bob.files())
			require.NoError(t, os.Remove(filepath.Join(bob.dir, saved)))
		}
		folder := tar.Header{Name: "d/", Typeflag: tar.TypeDir}
		for i, headers := range [][]tar.Header{
			{}, {{Name: "../up"}}, {{Name: "/abs"}}, {{Name: ".."}}, {{Name: "a"}, {Name: "a"}}, {{Name: "a/\x1b[2J"}},
			{folder, {Name: "d/../../up"}},
			{folder, {Name: "d/l", Typeflag: tar.TypeSymlink, Linkname: "../.."}, {Name: "d/l/up"}},
			{{Name: "l", Typeflag: tar.TypeSymlink, Linkname: ".."}},
			{folder, {Name: "d/h", Typeflag: tar.TypeLink, Linkname: "../up"}},
			{folder, {Name: "d/c", Typeflag: tar.TypeChar}},
			{{Name: "cut", Size: 100}},
		} {
			var archive bytes.Buffer
			w := tar.NewWriter(&archive)
			for _, h := range headers {
				require.NoError(t, w.WriteHeader(&h))
			}
			got := bob.fails("get", ann.put("d.tar", itemsType, archive.Bytes()), "--yes")
			assert.Contains(t, got.errOut, "invalid archive", i)
			assert.NotContains(t, got.errOut, "\x1b")
			assert.Empty(t, bob.files(), i)
		}

		reference := ann.put("a", "", make([]byte, 100<<10))
		for want, change := range map[string]func(*fileref.Ref){
			"does not match":          func(r *fileref.Ref) { r.Hash[0]++ },
			"not the one in the link": func(r *fileref.Ref) { r.Relay = testenv.Identity(t).Public() },
		} {
			ref, err := fileref.Parse(reference)
			require.NoError(t, err)
			change(&ref)
			assert.Contains(t, bob.fails("get", ref.Encode(), "--yes").errOut, want)
			assert.Empty(t, bob.files())
		}
	})
}

func TestLinkUsage(t *testing.T) {
	t.Parallel()
	reference := (&fileref.Ref{Key: [32]byte{1}}).Encode()
	link, code := "http://127.0.0.1:1/file/#"+reference, strings.Repeat("1", 32)
	for line, want := range map[string]string{
		"share --once f":                     "requires --link",
		"share --link":                       "takes files",
		"share --link -m hi f":               "no --message",
		"share --link --local f":             "with --local",
		"share --link --direct f":            "with --direct",
		"share --link --expire 0 f":          "greater than 0",
		"share --revoke " + code + " --link": "with --link",
		"share --revoke " + code + " f":      "takes only the code",
		"share --revoke " + link:             "no such link",
		"share " + link:                      "give it to sotto get",
		link:                                 "give it to sotto get",
		"get " + link[:len(link)-1]:          "incomplete or damaged",
		"get --timeout " + link:              "timeout",
		"get " + link + " --relay-key " + testenv.Identity(t).String(): "another key",
	} {
		got := sotto(t, strings.Fields(line)...)
		assert.Equal(t, cli.ExitUsage, got.code, line)
		assert.Contains(t, got.errOut, want, line)
		assert.NotContains(t, got.errOut, reference[:100], line)
	}
}

func TestLinkOfPrivateRelayBehindProxy(t *testing.T) {
	t.Parallel()
	home(t)
	const token = sponsorToken
	target, err := url.Parse(strings.Replace(runRelay(t, "--tokens", fileWith(t, token)).url, "ws", "http", 1))
	require.NoError(t, err)
	var served atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != served.Load() {
			http.NotFound(w, r)
			return
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	defer proxy.Close()
	var shared result
	for path, prefix := range map[string]string{"/brep": "", "/": "", "/a/brep": "/a", "/a/": "/a", "/a": "/a"} {
		served.Store(path)
		shared = sottoIn(t, "text", nil, "share", "--link", "-", "--relay", proxy.URL+path+"?access_token="+token)
		require.True(t, strings.HasPrefix(shared.out, proxy.URL+prefix+"/file/#"), shared)
		assert.NotContains(t, shared.out+shared.errOut, token)
		got := sotto(t, "get", shared.out, "--yes", "--stdout", "--token", token)
		assert.Equal(t, "text", got.out, got.errOut)
	}
	got := sottoIn(t, "", environment{"SOTTO_TOKEN": token}, "get", shared.out, "--yes", "--stdout")
	assert.Regexp(t, "requires credentials.*withheld SOTTO_TOKEN.*--token", got.errOut)
	got = sottoIn(t, "", environment{"SOTTO_TOKEN": token, "SOTTO_RELAY": proxy.URL}, "get", shared.out, "--yes", "--stdout")
	assert.Equal(t, "text", got.out, got.errOut)
}

func TestLinkAtRelayWithoutFiles(t *testing.T) {
	t.Parallel()
	home(t)
	id := testenv.Identity(t)
	srv := &relay.Server{Logger: slog.New(slog.DiscardHandler)}
	web := httptest.NewServer(ws.Handler(srv.Speak(brep.Dialect{Identity: id, NoFiles: true}), nil))
	defer web.Close()
	defer srv.Close()
	link := web.URL + "/file/#" + (&fileref.Ref{Relay: id.Public()}).Encode()
	const want = `stores no files.*it says "files are turned off`
	assert.Regexp(t, want, sotto(t, "share", "--link", "-", "--relay", web.URL).errOut)
	assert.Regexp(t, want, sotto(t, "get", link, "--dir", t.TempDir()).errOut)
}
