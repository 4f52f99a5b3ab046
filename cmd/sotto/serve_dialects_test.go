//go:build long || medium

package main

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/udp"
	"github.com/sotto-relay/sotto/transport/ws"
)

// TestJSONEverywhere has everybody write to the next one, over another medium.
func TestJSONEverywhere(t *testing.T) {
	t.Parallel()
	cert := newCert(t, t.TempDir(), "relay", time.Hour)
	r := runRelay(t, "--listen", "ws://127.0.0.1:0?root=json", "--listen", "tcp://127.0.0.1:0?dialect=json", "--listen", "udp://127.0.0.1:0",
		"--listen", "tls://127.0.0.1:0"+cert.params()+"&dialect=json")
	roots := x509.NewCertPool()
	pem, err := os.ReadFile(cert.cert)
	require.NoError(t, err)
	require.True(t, roots.AppendCertsFromPEM(pem))
	url := func(i int) string { return r.ready.Listeners[i].URL }
	host := func(i int) string { _, h, _ := strings.Cut(url(i), "://"); return h }
	stream := tcp.Dialer(host(2), jsonmsg.Framing{}, nil)
	people := []talker{
		talk(t, ws.Dialer(url(0)+"/json", nil)), talk(t, ws.Dialer(url(1), nil)),
		talk(t, stream), talk(t, udp.Dialer(host(3), nil)),
		talk(t, tcp.Dialer(host(4), jsonmsg.Framing{}, &tcp.DialOptions{TLS: &tls.Config{RootCAs: roots}})),
	}
	name := func(i int) string { return "p" + strconv.Itoa(i%len(people)) }
	tokens := make([]string, len(people))
	pair := func(i int) string {
		if tokens[i] == "" {
			return ""
		}
		return `,"from_addr":"` + name(i) + `","token":"` + tokens[i] + `"`
	}
	for i, p := range people {
		if tokens[i] = p.register(name(i)); tokens[i] != "" { // else what is for it may wait for that
			p.say(transport.Text, `{"t":"unsubscribe","topic":"x"`+pair(i)+`}`)
			assert.Equal(t, `{"t":"unsubscribed","topic":"x"}`, p.hear())
		}
	}
	for i, p := range people {
		p.say(transport.Text, `{"t":"send","to":"`+name(i+1)+`","ct":"hello"`+pair(i)+`}`)
		assert.Equal(t, `{"t":"deliver","from":"`+name(i)+`","ct":"hello"}`, people[(i+1)%len(people)].hear())
	}
	people[0].say(transport.Text, `{"t":"capabilities"}`)
	assert.Contains(t, people[0].hear(), `"transports":["ws","tcp","udp","tls"]`)
	assert.Zero(t, r.end())
}

func TestUDPMetrics(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--metrics", "127.0.0.1:0", "--listen", "udp://127.0.0.1:0", "--listen", "udp://127.0.0.1:0")
	for i, l := range r.ready.Listeners[1:] {
		p := talk(t, udp.Dialer(strings.TrimPrefix(l.URL, "udp://"), nil))
		p.say(transport.Text, `{"t":"send","to":"bob","from_addr":"ann","token":"guessed"}`)
		p.register(strconv.Itoa(i)) // answered after the first has been dropped
	}
	_, body := request(t, "GET", r.ready.Metrics)
	assert.Contains(t, body, "\nsotto_udp_dropped_total{reason=\"wrong-token\"} 2\n")
	assert.Contains(t, body, "\nsotto_udp_dropped_total{reason=\"rate-limited\"} 0\n")
	assert.Zero(t, r.end())
}

// TestBlindAndAudit is not parallel, because its SIGHUP reaches every relay in this process.
func TestBlindAndAudit(t *testing.T) {
	log := filepath.Join(t.TempDir(), "audit")
	r := runRelay(t, "--audit", log)
	sub, pub := talk(t, ws.Dialer(r.url+"/blind", nil)), talk(t, ws.Dialer(r.url+"/blind", nil))
	const header = `{"v":1,"kind":"update","entityId":"doc","sender":"s","nonce":"n","seq":1,"ts":2}`
	frame := "\x01\x00\x00\x00" + string(rune(len(header))) + header + "\x00\x00\x00\x00\x00\x00"
	deliver := func() {
		pub.say(transport.Binary, frame)
		assert.Equal(t, frame, sub.hear())
	}
	sub.say(transport.Binary, "\x00"+`{"op":"subscribe","entityIds":["doc"]}`)
	sub.say(transport.Binary, "\x00"+`{"op":"rotate","from":"x","to":"y"}`)
	assert.Equal(t, "\x00"+`{"op":"rotated","from":"x","to":"y"}`, sub.hear())
	deliver()
	lines := func(file string) int {
		text, _ := os.ReadFile(file)
		return strings.Count(string(text), `"entityId":"doc","kind":"update","bytes":`+strconv.Itoa(len(frame)-1)+"}\n")
	}
	require.Eventually(t, func() bool { return lines(log) == 1 }, wait, tick)

	needsUnix(t, "SIGHUP")
	self, err := os.FindProcess(os.Getpid())
	require.NoError(t, err)
	require.NoError(t, os.Rename(log, log+".1"))
	require.NoError(t, self.Signal(syscall.SIGHUP))
	require.Eventually(t, func() bool { _, err := os.Stat(log); return err == nil }, wait, tick)
	deliver()
	require.Eventually(t, func() bool { return lines(log) == 1 }, wait, tick)
	assert.Equal(t, 1, lines(log+".1"))
	assert.Zero(t, r.end())
}

// TestData restarts a relay: what it has in its directory is there again.
func TestData(t *testing.T) {
	t.Parallel()
	home(t)
	dir, contacts := filepath.Join(realTempDir(t), "made", "later"), filepath.Join(t.TempDir(), "contacts")
	ann := testenv.Identity(t)
	require.NoError(t, os.WriteFile(contacts, []byte(ann.String()+"\n"), 0o600))
	args := []string{"--data", dir, "--contacts", contacts, "--contacts-strict"}
	r := runRelay(t, args...)
	client := func() *mailbox.Client {
		c, err := mailbox.NewClient(&mailbox.ClientOptions{URL: "http" + strings.TrimPrefix(r.url, "ws"), Identity: ann})
		require.NoError(t, err)
		return c
	}
	alice := talk(t, ws.Dialer(r.url+"/json", nil))
	alice.register("alice")
	alice.say(transport.Text, `{"t":"send","to":"bob","ct":"kept"}`)
	assert.Equal(t, `{"t":"queued","to":"bob"}`, alice.hear())
	alice.say(transport.Text, `{"t":"publish","topic":"a","ct":"retained","retain":true}`)
	alice.say(transport.Text, `{"t":"find_match","game":"x"}`)
	alice.hear()
	_, err := client().Store(t.Context(), ann.Public(), "blob")
	require.NoError(t, err)
	key := r.key
	second := sotto(t, "serve", "--listen", "ws://127.0.0.1:0", "--data", dir)
	assert.Equal(t, cli.ExitFailed, second.code)
	assert.Contains(t, second.errOut, dir)
	assert.Zero(t, r.end())

	r = runRelay(t, args...)
	assert.Equal(t, key, r.key)
	bob := talk(t, ws.Dialer(r.url+"/json", nil))
	bob.say(transport.Text, `{"t":"register","addr":"bob"}`)
	assert.Equal(t, `{"t":"deliver","from":"alice","ct":"kept"}`, bob.hear())
	assert.Equal(t, `{"t":"registered","addr":"bob","queued":1}`, bob.hear())
	bob.say(transport.Text, `{"t":"subscribe","topic":"#"}`)
	assert.Equal(t, `{"t":"subscribed","topic":"#"}`, bob.hear())
	assert.Equal(t, `{"t":"message","topic":"a","from":"alice","ct":"retained","retained":true}`, bob.hear())
	letters, _, err := client().Fetch(t.Context(), mailbox.FetchOptions{})
	require.NoError(t, err)
	require.Len(t, letters, 1)
	assert.Equal(t, "blob", letters[0].Blob)
	assert.Zero(t, r.end())
}

// What has been fetched is removed, also when the relay is told to end at that
// moment.
func TestDrainRemovesFetched(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ann := testenv.Identity(t)
	for range 10 {
		r := runRelay(t, "--data", dir, "--contacts", "open")
		c, err := mailbox.NewClient(&mailbox.ClientOptions{URL: "http" + strings.TrimPrefix(r.url, "ws"), Identity: ann})
		require.NoError(t, err)
		again, _, err := c.Fetch(t.Context(), mailbox.FetchOptions{})
		require.NoError(t, err)
		require.Empty(t, again)
		_, err = c.Store(t.Context(), ann.Public(), r.ready.Listeners[0].URL)
		require.NoError(t, err)
		letters, _, err := c.Fetch(t.Context(), mailbox.FetchOptions{})
		require.NoError(t, err)
		require.Len(t, letters, 1)
		require.Zero(t, r.end())
	}
}

// A long poll does not hold up the end of the relay.
func TestDrainOfLongPolls(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--contacts", "open")
	ann := testenv.Identity(t)
	c, err := mailbox.NewClient(&mailbox.ClientOptions{URL: "http" + strings.TrimPrefix(r.url, "ws"), Identity: ann})
	require.NoError(t, err)
	_, _, err = c.Fetch(t.Context(), mailbox.FetchOptions{}) // which asks for the relay's key first
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	polled, asked := make(chan struct{}), make(chan struct{})
	once := sync.OnceFunc(func() { close(asked) })
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { once() }})
	go func() {
		defer close(polled)
		_, _, _ = c.Fetch(ctx, mailbox.FetchOptions{Wait: time.Minute})
	}()
	<-asked
	for range 20 { // by then it has been read
		status, _ := request(t, "GET", "http"+strings.TrimPrefix(r.url, "ws")+"/healthz")
		require.Equal(t, 200, status)
	}
	begun := time.Now()
	assert.Zero(t, r.end())
	assert.Less(t, time.Since(begun), 3*time.Second)
	cancel()
	<-polled
}

func TestUDPPortInUse(t *testing.T) {
	t.Parallel()
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	defer pc.Close()
	got := sotto(t, "serve", "--memory", "--listen", "udp://"+pc.LocalAddr().String())
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, "cannot listen on udp://"+pc.LocalAddr().String())
}

// admitsV1 reports whether the relay at url confirms a v1 login of id.
func admitsV1(t *testing.T, url string, id *crypto.Identity) bool {
	c := talk(t, ws.Dialer(url, nil))
	defer c.Close(transport.CloseNormal, "")
	challenge := []byte(c.hear()[frame.BrepHeaderSize:])
	answer := frame.Brep{Type: frame.TypeHandshake, Sender: id.Public(), Payload: challenge, Signature: id.Sign(challenge)}
	require.NoError(t, c.write(answer.Append(nil)))
	_, _, err := c.Read()
	return err == nil
}

func TestForgetV2(t *testing.T) {
	t.Parallel()
	home(t)
	data := t.TempDir()
	r := runRelay(t, "--data", data)
	var ids []*crypto.Identity
	for range 2 {
		file, _ := person(t)
		require.Zero(t, sotto(t, "recv", idle, "--identity", file, "--relay", r.url).code)
		id, err := crypto.LoadIdentity(file)
		require.NoError(t, err)
		ids = append(ids, id)
	}
	assert.False(t, admitsV1(t, r.url, ids[0]))
	require.Zero(t, r.end())

	r = runRelay(t, "--data", data, "--forget-v2", ids[0].String())
	assert.True(t, admitsV1(t, r.url, ids[0]))
	assert.False(t, admitsV1(t, r.url, ids[1]))

	assert.Contains(t, sotto(t, "serve", "--forget-v2", "x").errOut, "--forget-v2: invalid key")
	assert.Contains(t, sotto(t, "serve", "--forget-v2", ids[0].String(), "--require-v2").errOut, "cannot be combined with --require-v2")
}

func TestBrepInUse(t *testing.T) {
	t.Parallel()
	dial := ws.Dialer(runRelay(t, "--brep-in-use", "share").url, nil)
	first, second, sender := loginAsV1(t, dial, 1), loginAsV1(t, dial, 1), loginAsV1(t, dial, 2)
	message := sender.frameTo(first.key, 5)
	require.NoError(t, sender.write(message))
	first.expect(message)
	second.expect(message)

	dial = ws.Dialer(runRelay(t, "--brep-in-use", "reject").url, nil)
	first = loginAsV1(t, dial, 1)
	newcomer := talk(t, dial)
	challenge := []byte(newcomer.hear()[frame.BrepHeaderSize:])
	answer := frame.Brep{Type: frame.TypeHandshake, Sender: first.key, Payload: challenge, Signature: [64]byte(ed25519.Sign(v1Key(1), challenge))}
	require.NoError(t, newcomer.write(answer.Append(nil)))
	_, _, err := newcomer.Read()
	assert.ErrorContains(t, err, "1008")
	require.NoError(t, loginAsV1(t, dial, 2).write(message))
	first.expect(message)
}
