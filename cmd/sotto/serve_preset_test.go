//go:build long || medium

package main

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/udp"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestPresetNowwx7(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "ready")
	r := start(t, "serve", "--memory", "--preset", "nowwx7", "--port", "0", "--ready", file,
		"--demo", "--demo-relay", "https://b.example")
	ready := awaitReady(t, file)
	port := func(i int) string { url := ready.Listeners[i].URL; return url[strings.LastIndex(url, ":"):] }
	talk(t, ws.Dialer("ws://127.0.0.1"+port(0), nil)).register("a")
	talk(t, tcp.Dialer("127.0.0.1"+port(0), jsonmsg.Framing{}, nil)).register("b")
	talk(t, udp.Dialer("127.0.0.1"+port(2), nil)).register("c")

	page := "http://localhost" + port(0) + "/demo/"
	assert.Equal(t, "Demo: "+page+"\n", r.out.String())
	response, _ := fetchURL(t, http.MethodGet, page)
	assert.Contains(t, response.Header.Get("Content-Security-Policy"), "wss://b.example")
	assert.Zero(t, r.end())
}

func TestPresetNowwx7WithCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, file := newCert(t, dir, "a&b c", time.Hour), filepath.Join(dir, "ready")
	start(t, "serve", "--memory", "--preset", "nowwx7", "--port", "0", "--ready", file,
		"--tls-cert", cert.cert, "--tls-key", cert.key)
	ready := awaitReady(t, file)
	address := func(i int) string {
		url := ready.Listeners[i].URL
		return "127.0.0.1" + url[strings.LastIndex(url, ":"):]
	}
	pem, err := os.ReadFile(cert.cert)
	require.NoError(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(pem)
	talk(t, tcp.Dialer(address(0), jsonmsg.Framing{}, &tcp.DialOptions{TLS: config})).register("a")
	talk(t, ws.Dialer("wss://"+address(1), &ws.DialOptions{TLS: config})).register("b")
	talk(t, udp.Dialer(address(3), nil)).register("c")
}

func fetchURL(t *testing.T, method, url string) (*http.Response, string) {
	request, err := http.NewRequestWithContext(t.Context(), method, strings.Replace(url, "ws:", "http:", 1), nil)
	require.NoError(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response, string(body)
}

func TestPresetCrow(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--preset", "crow", "--contacts", "open")
	assert.NotRegexp(t, "WARN.*mailbox", r.errOut.String())
	private := v1Key(1)
	now := time.Now().UnixMilli()
	key := fmt.Sprintf("%x", []byte(private[32:]))
	signature := ed25519.Sign(private, fmt.Appendf(nil, "%s:%d", key, now))
	_, body := fetchURL(t, http.MethodGet, fmt.Sprintf("%s/relay/fetch?pubkey=%s&timestamp=%d&signature=%x", r.url, key, now, signature))
	assert.JSONEq(t, `{"blobs":[],"count":0}`, body)
}

func TestMailboxOff(t *testing.T) {
	t.Parallel()
	r := runRelay(t)
	for route, method := range map[string]string{"store": "POST", "ack": "POST", "fetch": "GET", "stream": "GET", "key": "GET"} {
		response, body := fetchURL(t, method, r.url+"/relay/"+route)
		assert.Equal(t, http.StatusNotFound, response.StatusCode)
		assert.Equal(t, "application/json", response.Header.Get("Content-Type"))
		assert.Regexp(t, `^{"error":"the mailbox is off; .*--contacts.*"}`, body)
	}
	assert.Equal(t, 1, strings.Count(r.errOut.String(), "--preset crow"))
	loginAsV1(t, ws.Dialer(r.url+"/relay/store", nil), 1)
}

func blindFrame(key string, size int) []byte {
	h := frame.BlindHeader{Kind: frame.BlindUpdate, EntityID: key, Sender: "s", Nonce: "n"}
	return frame.AppendBlind([]byte{1}, h.Append(nil), nil, make([]byte, size))
}

func TestPresetBrainstorm(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--preset", "brainstorm")
	a, b := talk(t, ws.Dialer(r.url, nil)), talk(t, ws.Dialer(r.url, nil))
	b.SetReadLimit(16 << 20)
	rotate := func(c talker, from, to int) {
		require.NoError(t, c.write(fmt.Appendf([]byte{0}, `{"op":"rotate","from":"%d","to":"%d"}`, from, to)))
		require.Contains(t, c.hear(), `"rotated"`)
	}
	for i := range 10_000 {
		require.NoError(t, b.write(fmt.Appendf([]byte{0}, `{"op":"subscribe","entityIds":["%d"]}`, i)))
	}
	for i := range 200 { // of one key, which is harder than of 200
		rotate(b, 9999+i, 10_000+i)
	}
	snapshot := blindFrame("9999", 5<<20)
	frames := [][]byte{snapshot, snapshot, snapshot}
	for i := range 3000 {
		frames = append(frames, blindFrame(fmt.Sprint(7000+i), 1000))
	}
	for _, f := range frames {
		require.NoError(t, a.write(f))
	}
	rotate(a, -1, -2) // b reads nothing until all of it is queued
	for _, f := range frames {
		b.expect(f)
	}
	assert.NotContains(t, r.errOut.String(), "a limit is")

	require.NoError(t, a.write(blindFrame("1", 16<<20)))
	_, _, err := a.Read()
	assert.ErrorContains(t, err, "(1009): frame too large")
}

func TestPresetMerk(t *testing.T) {
	t.Parallel()
	size := 100<<20 + 400
	if race.Enabled || onWindows { // where the many small reads are slow, above all in Wine
		size = 5 << 20
	}
	dial := ws.Dialer(runRelay(t, "--preset", "merk").url, nil)
	a, b := loginAsV1(t, dial, 1), loginAsV1(t, dial, 2)
	file, text, stored := a.frameTo(b.key, size), a.frameTo(b.key, 5), a.frameTo([32]byte(v1Key(3)[32:]), 5<<20)
	for _, f := range [][]byte{stored, file, text} {
		require.NoError(t, a.write(f))
	}
	b.expect(file)
	b.expect(text)
	assert.Equal(t, len(stored), len(loginAsV1(t, dial, 3).hear()))
}

func TestPresetMerkConnect(t *testing.T) {
	t.Parallel()
	first := runRelay(t, "--preset", "merk", "--metrics", "127.0.0.1:0")
	second := runRelay(t, "--preset", "merk", "--metrics", "127.0.0.1:0", "--connect", strings.Replace(first.url, "127.0.0.1", "localhost", 1))
	for _, r := range []*running{first, second} {
		require.Eventually(t, func() bool {
			_, body := fetchURL(t, http.MethodGet, r.ready.Metrics)
			return strings.Contains(body, "\nsotto_mesh_links 1\n")
		}, wait, tick)
	}
	a, b := loginAsV1(t, ws.Dialer(first.url, nil), 1), loginAsV1(t, ws.Dialer(second.url, nil), 2)
	for _, pair := range [][2]v1User{{a, b}, {b, a}} {
		file, text := pair[0].frameTo(pair[1].key, 9<<20), pair[0].frameTo(pair[1].key, 10)
		require.NoError(t, pair[0].write(file))
		require.NoError(t, pair[0].write(text))
		pair[1].expect(file)
		pair[1].expect(text)
	}
}

func TestPresetMerkLinksEveryPair(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	hub := "ws://" + testenv.FreeAddress(t)
	relays := make([]*running, 3)
	run := func(i int) {
		ready := filepath.Join(t.TempDir(), "ready")
		args := []string{"serve", "--memory", "--preset", "merk", "--metrics", "127.0.0.1:0", "--ready", ready, "--listen", hub}
		if i > 0 {
			args = append(args[:len(args)-1], "ws://127.0.0.1:0", "--connect", hub)
		}
		relays[i] = start(t, args...)
		relays[i].ready = awaitReady(t, ready)
	}
	everyPairTalks := func() {
		for _, r := range relays {
			require.Eventually(t, func() bool {
				_, body := fetchURL(t, http.MethodGet, r.ready.Metrics)
				return strings.Contains(body, "\nsotto_mesh_links 2\n")
			}, 30*time.Second, tick)
		}
		var users []v1User
		for i, r := range relays {
			users = append(users, loginAsV1(t, ws.Dialer(r.ready.Listeners[0].URL, nil), byte(1+i)))
		}
		for i, from := range users {
			for _, to := range []v1User{users[(i+1)%3], users[(i+2)%3]} {
				f := from.frameTo(to.key, 10)
				require.NoError(t, from.write(f))
				to.expect(f)
			}
		}
		for _, u := range users {
			_ = u.Close(transport.CloseNormal, "")
		}
	}
	for _, i := range []int{1, 0, 2} {
		run(i)
	}
	everyPairTalks()
	for _, i := range []int{0, 1} { // each comes back with a new key
		require.Zero(t, relays[i].end())
		run(i)
	}
	everyPairTalks()
}

func TestWrongDialect(t *testing.T) {
	t.Parallel()
	greetings := map[string]string{"json": `{"t":"register","addr":"a"}`, "blind": "\x00" + `{"op":"subscribe","entityIds":[]}`, "brep": ""}
	fixes := map[string]string{"json": "--preset nowwx7", "blind": "--preset brainstorm", "brep": "--preset merk"}
	var checks []func() // run last, so that the silent clients wait together
	for root := range greetings {
		r := runRelay(t, "--listen", "ws://127.0.0.1:0?root="+root)
		for dialect, greeting := range greetings {
			for range 2 {
				if c := talk(t, ws.Dialer(r.url, nil)); greeting != "" {
					c.say(map[string]transport.Kind{"json": transport.Text}[dialect], greeting)
				}
			}
			checks = append(checks, func() {
				lines := 0
				if dialect != root {
					r.wants(&r.errOut, fixes[dialect]+".*root="+dialect)
					lines = 1
				}
				assert.Equal(t, lines, strings.Count(r.errOut.String(), fixes[dialect]))
			})
		}
	}
	for root, other := range map[string]string{"brep": "json", "json": "brep"} {
		r := runRelay(t, "--listen", "tcp://127.0.0.1:0?dialect="+root)
		c := talk(t, tcp.Dialer(strings.TrimPrefix(r.url, "tcp://"), brepconn.Framing{}, nil))
		if other == "json" {
			c.say(transport.Binary, "\x00\x00\x00\x02{}")
		}
		checks = append(checks, func() { r.wants(&r.errOut, "add .dialect="+other) })
	}
	for _, check := range checks {
		check()
	}
}

func TestServeAcceptsMountedIdentity(t *testing.T) {
	needsUnix(t, "permission bits")
	t.Parallel()
	file, key := person(t)
	for _, mode := range []os.FileMode{0o440, 0o660} {
		require.NoError(t, os.Chmod(file, mode))
		r := runRelay(t, "--identity", file)
		assert.Equal(t, key, r.key)
		assert.Contains(t, r.errOut.String(), "accessible to its group")
	}
}

func TestUDPClientThatOnlyListens(t *testing.T) {
	t.Parallel()
	send := `{"t":"send","to":"device","ct":"` + strings.Repeat("x", 1000) + `"}`
	for network, trusted := range map[string]bool{"127.0.0.0/8": true, "127.0.0.9": false} {
		r := runRelay(t, "--preset", "nowwx7", "--listen", "udp://127.0.0.1:0", "--udp-trusted", network)
		sender := talk(t, ws.Dialer(r.ready.Listeners[0].URL, nil))
		sender.register("sender")
		for range 2 { // the second time from a new port, as after a restart
			device := talk(t, udp.Dialer(strings.TrimPrefix(r.url, "udp://"), nil))
			device.register("device")
			device.register("device")
			sender.say(transport.Text, send)
			if trusted {
				assert.Contains(t, device.hear(), `"deliver"`)
				continue
			}
			require.NoError(t, device.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
			_, _, err := device.Read()
			assert.ErrorIs(t, err, os.ErrDeadlineExceeded)
		}
	}
}

func TestRotationConflictBetweenNodes(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	identity, _ := person(t)
	first := talk(t, ws.Dialer(s.serve(identity, "--preset", "brainstorm").url, nil))
	second := talk(t, ws.Dialer(s.serve(identity, "--preset", "brainstorm").url, nil))
	first.say(transport.Binary, "\x00"+`{"op":"rotate","from":"a","to":"b"}`)
	assert.Contains(t, first.hear(), `"rotated"`)
	second.say(transport.Binary, "\x00"+`{"op":"rotate","from":"a","to":"c"}`)
	for _, to := range []string{"b", "c"} {
		assert.JSONEq(t, `{"op":"rotate-denied","from":"a","to":"`+to+`","reason":"conflict"}`, second.hear()[1:])
	}
}

func TestPresetFlagsReachTheOptions(t *testing.T) {
	t.Parallel()
	options := func(env environment, args string) serve.Options {
		cmd, _, err := parse(t, env, strings.Fields("serve "+args)...)
		require.NoError(t, err)
		o, err := parseServe(cmd)
		require.NoError(t, err)
		return o
	}
	o := options(environment{"SOTTO_PRESET": "crow"}, "--port 5 --tls-cert c --tls-key k --audit-log-path log")
	assert.Equal(t, []string{"crow", "5", "c", "k", "log"}, []string{o.Preset, o.Port, o.TLSCert, o.TLSKey, o.Audit})
	assert.Nil(t, o.Listen, "the preset decides")
	assert.Nil(t, o.Contacts, "the preset decides")

	o = options(nil, "--mesh Closed --contacts file --config "+writeSettings(t, "preset = brainstorm\nlisten = ws://localhost:5\n"))
	assert.Equal(t, []string{"brainstorm", "closed", "file"}, []string{o.Preset, o.Mesh.Admission, *o.Contacts})
	assert.Equal(t, []string{"ws://localhost:5"}, o.Listen)
}
