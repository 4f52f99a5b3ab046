//go:build long || medium

package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/udp"
	"github.com/sotto-relay/sotto/transport/ws"
)

const jwtSecret = "Xq4vLm8tRz2kWd6nHc9sBf3yPg7jUa5e"

// hs256 returns a JWT, made without the library that the relay uses.
func hs256(claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode([]byte(claims))
	mac := hmac.New(sha256.New, []byte(jwtSecret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}

// A visitor has a key, and perhaps a token.
type visitor struct {
	*crypto.Identity
	token string
}

func newVisitor(t *testing.T, token string) visitor {
	return visitor{testenv.Identity(t), token}
}

func (v visitor) mailbox(t *testing.T, wsURL string, o mailbox.ClientOptions) *mailbox.Client {
	o.URL, o.Identity, o.Token = "http"+strings.TrimPrefix(wsURL, "ws"), v.Identity, v.token
	c, err := mailbox.NewClient(&o)
	require.NoError(t, err)
	return c
}

// blind returns a connection after asking for something that is always answered.
func (v visitor) blind(t *testing.T, wsURL string) (talker, error) {
	c := talk(t, ws.Dialer(wsURL+"/blind?access_token="+v.token, nil))
	_, _ = c.Write(transport.Binary, [][]byte{[]byte("\x00" + `{"op":"rotate","from":"x` + v.String() + `","to":"` + v.String() + `"}`)})
	require.NoError(t, c.SetReadDeadline(time.Now().Add(wait)))
	_, answer, err := c.Read()
	if err == nil && !strings.Contains(string(answer), `"rotated"`) {
		err = errors.New(string(answer))
	}
	return c, err
}

// An entrance is a way to use a relay. provesKeys says whether a key is enough there.
type entrance struct {
	provesKeys bool
	enter      func(context.Context, visitor) error
}

// entrances returns those of a relay that listens on ws, tcp for brep, tcp for json, and udp.
func entrances(t *testing.T, ready serve.Readiness) map[string]entrance {
	url := func(i int) string { return ready.Listeners[i].URL }
	host := func(i int) string { _, h, _ := strings.Cut(url(i), "://"); return h }
	relayKey, err := account.ParseKey(ready.Key)
	require.NoError(t, err)

	brep := func(url string) entrance {
		return entrance{true, func(ctx context.Context, v visitor) error {
			c, err := dial.Connect(ctx, url, v.Identity, &dial.Options{Token: v.token})
			if err != nil {
				return err
			}
			return c.Close()
		}}
	}
	register := func(d transport.Dialer, prove bool) entrance {
		return entrance{prove, func(ctx context.Context, v visitor) error {
			key := v.X25519()
			if !prove { // another key, since one that has been proven once is always asked to
				key = newVisitor(t, "").X25519()
			}
			c, err := jsonmsg.Connect(ctx, d, &jsonmsg.ClientOptions{Key: key, Token: v.token, Prove: prove, Relay: &relayKey})
			if err != nil {
				return err
			}
			return c.Close()
		}}
	}
	all := map[string]entrance{
		"brep over ws": brep(url(0)), "brep at another path": brep(url(0) + "/other"), "brep over tcp": brep(url(1)),
		"json over ws": register(ws.Dialer(url(0)+"/json", nil), false), "json with a proof": register(ws.Dialer(url(0)+"/json", nil), true),
		"json over tcp": register(tcp.Dialer(host(2), jsonmsg.Framing{}, nil), false), "json over udp": register(udp.Dialer(host(3), nil), false),
		"blind": {false, func(_ context.Context, v visitor) error { _, err := v.blind(t, url(0)); return err }},
	}
	for version, o := range map[string]mailbox.ClientOptions{"v1": {Legacy: true}, "v2": {Relay: &relayKey}, "v2 with /relay/key": {}} {
		store := func(ctx context.Context, v visitor) error {
			_, err := v.mailbox(t, url(0), o).Store(ctx, v.Public(), version)
			return err
		}
		all["mailbox store, "+version] = entrance{true, store}
		all["mailbox fetch, "+version] = entrance{true, func(ctx context.Context, v visitor) error {
			_, _, err := v.mailbox(t, url(0), o).Fetch(ctx, mailbox.FetchOptions{})
			return err
		}}
		all["mailbox ack, "+version] = entrance{true, func(ctx context.Context, v visitor) error {
			return v.mailbox(t, url(0), o).Ack(ctx, strings.Repeat("1", 64))
		}}
	}
	return all
}

func TestEveryEntranceIsPrivate(t *testing.T) {
	t.Parallel()
	listed, holder := newVisitor(t, ""), newVisitor(t, "hush-7c1e09b4f2d8a653")
	signed := newVisitor(t, hs256(`{"exp":4102444800}`))
	strangers := []visitor{newVisitor(t, ""), newVisitor(t, "hush-wrong"), newVisitor(t, hs256(`{"exp":1}`))}
	for flag, c := range map[string]struct {
		file   string
		member visitor
	}{"--allow": {listed.String(), listed}, "--tokens": {holder.token, holder}, "--jwt-secret": {jwtSecret, signed}} {
		t.Run(flag, func(t *testing.T) {
			r := runRelay(t, flag, fileWith(t, c.file), "--contacts", "open", "--limits", "off", "--json-in-use", "share", "--log-level", "debug",
				"--listen", "tcp://127.0.0.1:0", "--listen", "tcp://127.0.0.1:0?dialect=json", "--listen", "udp://127.0.0.1:0")
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			const refused = "relay is private|token is not valid|token has expired"
			for name, e := range entrances(t, r.ready) {
				for _, stranger := range strangers {
					assert.Regexp(t, refused, fmt.Sprint(e.enter(ctx, stranger)), name)
				}
				if err := e.enter(ctx, c.member); e.provesKeys || c.member.token != "" {
					assert.NoError(t, err, name)
				} else {
					assert.Regexp(t, refused, fmt.Sprint(err), name)
				}
			}
			web := r.ready.Listeners[0].URL
			assert.Regexp(t, refused, fmt.Sprint(strangers[0].mailbox(t, web, mailbox.ClientOptions{Legacy: true}).Stream(ctx, nil)))
			_, body := request(t, http.MethodGet, "http"+web[2:]+"/relay/key")
			assert.Regexp(t, refused, body)

			assert.Zero(t, r.end())
			assert.NotRegexp(t, "hush|eyJ|"+jwtSecret, r.errOut.String()+r.out.String())
		})
	}
}

func TestJSONGivesStrangersNothing(t *testing.T) {
	needsUnix(t, "admin socket")
	t.Parallel()
	ann := newVisitor(t, "ann-8b3f6d1c9e07a452")
	socket := socketPath(t)
	r := runRelay(t, "--allow", fileWith(t, ann.String()), "--tokens", fileWith(t, ann.token), "--admin", socket, "--listen", "udp://127.0.0.1:0")
	web := r.ready.Listeners[0].URL + "/json"
	register := func(c talker, fields string) string {
		c.say(transport.Text, `{"t":"register",`+fields+`}`)
		return c.hear()
	}

	port := talk(t, udp.Dialer(strings.TrimPrefix(r.url, "udp://"), nil))
	require.Contains(t, register(port, `"addr":"bob","auth":"`+ann.token+`"`), "registered")
	assert.Contains(t, register(port, `"addr":"eve"`), "relay is private", "the port may have a new owner")

	key := ann.X25519().Public()
	require.Contains(t, register(talk(t, ws.Dialer(web, nil)), `"addr":"ann","pubkey":"`+key.String()+`","auth":"`+ann.token+`"`), "registered")
	for _, name := range []string{"ann", "free"} {
		fields := `"addr":"` + name + `","pubkey":"` + newVisitor(t, "").X25519().Public().String() + `","prove":true`
		assert.Contains(t, register(talk(t, ws.Dialer(web, nil)), fields), `"challenge"`, name)
	}

	require.Zero(t, sotto(t, "admin", "ban", "--admin", socket, ann.String()).code)
	key[31] |= 0x80 // another spelling of the same key
	c := talk(t, ws.Dialer(web, nil))
	var challenge struct {
		Key        crypto.X25519Key `json:"epk"`
		Nonce, Box []byte
	}
	require.NoError(t, json.Unmarshal([]byte(register(c, `"addr":"other","pubkey":"`+key.String()+`","prove":true`)), &challenge))
	opened, err := crypto.OpenBox(ann.X25519(), challenge.Key, challenge.Nonce, challenge.Box)
	require.NoError(t, err)
	c.say(transport.Text, `{"t":"proof","proof":"`+base64.StdEncoding.EncodeToString(opened[len(opened)-32:])+`"}`)
	assert.Contains(t, c.hear(), "banned")
}

func TestPrivateRelayLinksOnlyWithNamedRelays(t *testing.T) {
	t.Parallel()
	friendFile, friendKey := person(t)
	strangerFile, strangerKey := person(t)
	allow := fileWith(t, strangerKey) // which admits a client, and no relay
	links := func(private *running, identity string) string {
		other := runRelay(t, "--identity", identity, "--connect", private.url, "--log-level", "debug")
		other.wants(&other.errOut, "linked with|no link with")
		defer other.end()
		return other.errOut.String()
	}
	assert.Contains(t, links(runRelay(t, "--preset", "merk"), strangerFile), "linked with")
	assert.NotContains(t, links(runRelay(t, "--preset", "merk", "--allow", allow), strangerFile), "linked with")
	private := runRelay(t, "--allow", allow, "--mesh-allow", fileWith(t, friendKey))
	assert.NotContains(t, links(private, strangerFile), "linked with")
	assert.Contains(t, links(private, friendFile), "linked with")
}

func TestPrivateUsage(t *testing.T) {
	t.Parallel()
	tokens := fileWith(t, "hush 9f2c41d7be0a6385c1e94f7a02d8b653")
	for want, args := range map[string][]string{
		"cannot have --mesh open":         {"--tokens", tokens, "--mesh", "open"},
		"--allow is empty":                {"--allow", ""},
		"--jwt-audience require":          {"--jwt-audience", "relay"},
		"cannot read the tokens":          {"--tokens", tokens},
		"cannot read the allowed keys":    {"--allow", tokens},
		"cannot read the JWT keys":        {"--jwt-key", tokens + "-missing"},
		"expected only the secret":        {"--wake-url", "http://127.0.0.1:1", "--wake-secret-file", fileWith(t, "# ours\nwhsec_"+strings.Repeat("hush", 8)+" prod")},
		"--wake-url: expected https://HO": {"--wake-url", "example.org/hush"},
	} {
		r := sotto(t, append([]string{"serve", "--memory", "--listen", "ws://127.0.0.1:0"}, args...)...)
		assert.NotZero(t, r.code, want)
		assert.Contains(t, r.errOut, want)
		assert.NotContains(t, r.errOut, "hush")
	}
}

func TestHangupRevokes(t *testing.T) {
	needsUnix(t, "SIGHUP")
	t.Parallel()
	ann, bob := newVisitor(t, ""), newVisitor(t, "")
	cat, dan := newVisitor(t, "cat-5d8e1b7f03a9c264"), newVisitor(t, "dan-c47a90e2f6b1d835")
	allow, tokens := fileWith(t, ann.String()+"\n"+bob.String()), fileWith(t, cat.token+"\n"+dan.token)
	dir := t.TempDir()
	relay := process(t, dir, nil, "serve", "--memory", "--listen", "ws://127.0.0.1:0", "--ready", filepath.Join(dir, "ready"),
		"--allow", allow, "--tokens", tokens, "--contacts", "open")
	log := &running{t: t}
	relay.Stderr = &log.errOut
	require.NoError(t, relay.Start())
	defer func() { _ = relay.Process.Kill(); _ = relay.Wait() }()
	url := awaitReady(t, filepath.Join(dir, "ready")).Listeners[0].URL
	reload := func(keys, tokenLines, logged string) {
		require.NoError(t, os.WriteFile(allow, []byte(keys), 0o600))
		require.NoError(t, os.WriteFile(tokens, []byte(tokenLines), 0o600))
		require.NoError(t, relay.Process.Signal(syscall.SIGHUP))
		log.wants(&log.errOut, logged)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()

	reload(ann.String()+"\nbob", cat.token+"\ndan "+dan.token, `(?s)previous version stays.*allowed keys.*line 2.*the tokens.*line 2`)
	clients := make(map[visitor]*client.Client)
	for _, v := range []visitor{ann, bob, cat, dan} {
		config, err := dial.Config(url, v.Identity, &dial.Options{Token: v.token})
		require.NoError(t, err)
		config.Logger = slog.New(slog.DiscardHandler)
		clients[v], err = client.New(ctx, config)
		require.NoError(t, err)
		defer clients[v].Close()
	}
	blind, err := dan.blind(t, url)
	require.NoError(t, err)
	box, streaming, streamEnded := bob.mailbox(t, url, mailbox.ClientOptions{}), make(chan struct{}), make(chan error, 1)
	_, err = box.Store(ctx, bob.Public(), "hello")
	require.NoError(t, err)
	go func() {
		streamEnded <- box.Stream(ctx, func(context.Context, *mailbox.Letter) error { close(streaming); return nil })
	}()
	<-streaming

	reload(ann.String(), cat.token, `no longer admitted.* sessions=3`)
	require.Eventually(t, func() bool { return clients[bob].Err() != nil && clients[dan].Err() != nil }, wait, tick)
	assert.ErrorContains(t, clients[bob].Err(), "a token or a listed key is required")
	assert.ErrorContains(t, clients[dan].Err(), "the token is not valid")
	_, _, err = blind.Read()
	assert.ErrorContains(t, err, "the token is not valid")
	assert.ErrorContains(t, <-streamEnded, "relay is private")
	assert.NoError(t, clients[ann].Err())
	assert.NoError(t, clients[cat].Err())
	assert.NotContains(t, log.errOut.String(), "0123456789abcdef")
}

func TestTopicsOfAJWT(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--jwt-secret", fileWith(t, jwtSecret))
	env := environment{"SOTTO_RELAY": r.url, "SOTTO_TOKEN": hs256(`{"exp":4102444800,"sotto":{"publish":["up/#"]}}`)}
	assert.Zero(t, sottoIn(t, "", env, "pub", "-m", "21", "up/temperature").code)
	for _, args := range [][]string{{"pub", "-m", "21", "down/temperature"}, {"sub", "up/#"}} {
		result := sottoIn(t, "", env, args...)
		assert.Equal(t, cli.ExitFailed, result.code)
		assert.Contains(t, result.errOut, "the token does not allow this topic")
	}
}

func TestAdviceFitsTheRefusal(t *testing.T) {
	needsUnix(t, "admin socket")
	t.Parallel()
	home(t)
	socket, token := socketPath(t), hs256(`{"exp":4102444800}`)
	r := runRelay(t, "--jwt-secret", fileWith(t, jwtSecret), "--admin", socket)
	file, key := person(t)
	recv := func(token string) string {
		return sotto(t, "recv", "--relay", r.url, "--identity", file, "--token", token).errOut
	}
	assert.Regexp(t, `give a token with --token or SOTTO_TOKEN; if you came by an invitation, .* ask for a new link\n$`, recv(""))
	assert.Contains(t, recv(hs256(`{"exp":1}`)), "get a new one")
	require.Zero(t, sotto(t, "admin", "ban", "--admin", socket, key).code)
	assert.Contains(t, recv(token), `("banned by the operator"); ask its operator why`)

	assert.Zero(t, sotto(t, "doctor", "--token", token, r.url).code)
	assert.NotContains(t, r.errOut.String(), "a client speaks")
	require.Zero(t, sotto(t, "admin", "ban", "--admin", socket, "127.0.0.1").code)
	assert.Contains(t, sotto(t, "doctor", "--token", token, r.url).out, "has banned or limited this address")
}

func TestEveryFileOfARepeatedFlagCounts(t *testing.T) {
	t.Parallel()
	home(t)
	args, tokens := []string{"--jwt-secret", fileWith(t, jwtSecret), "--jwt-secret", fileWith(t, sotto(t, "token").out)}, []string{hs256(`{"exp":4102444800}`)}
	var members []string
	for range 2 {
		token := sotto(t, "token").out
		require.Regexp(t, `^sotto_[0-9a-f]{32}\n$`, token)
		require.NotContains(t, tokens, token)
		identity, key := person(t)
		args = append(args, "--tokens", fileWith(t, token), "--allow", fileWith(t, key))
		tokens, members = append(tokens, token), append(members, identity)
	}
	r := runRelay(t, args...)
	publish := func(args ...string) int {
		return sotto(t, append([]string{"pub", "--relay", r.url, "-m", "21", "news"}, args...)...).code
	}
	for _, token := range tokens {
		assert.Zero(t, publish("--token", token))
	}
	for _, identity := range members {
		assert.Zero(t, publish("--identity", identity))
	}
	assert.Equal(t, cli.ExitFailed, publish())
	assert.NotContains(t, r.errOut.String(), "sotto token", "generated tokens are plausible")
}

func TestRequiredClaimFlags(t *testing.T) {
	t.Parallel()
	home(t)
	secret := fileWith(t, jwtSecret)
	r := runRelay(t, "--jwt-secret", secret, "--jwt-issuer", "a", "--jwt-issuer", "b",
		"--jwt-claim", "groups=Domain Users", "--jwt-claim", `groups="CN=x,OU=y"`, "--jwt-claim", "app.verified = true", "--tokens", "")
	assert.Contains(t, r.errOut.String(), "--tokens is empty")
	for claims, want := range map[string]string{
		`"iss":"a","groups":["Domain Users"],"app":{"verified":true}`: "",
		`"iss":"b","groups":["CN=x,OU=y"],"app":{"verified":true}`:    "",
		`"iss":"c","groups":["CN=x,OU=y"],"app":{"verified":true}`:    "another issuer",
		`"iss":"a","groups":["CN=x"],"app":{"verified":true}`:         "groups",
		`"iss":"a","groups":["Domain Users"]`:                         "app.verified",
	} {
		result := sotto(t, "pub", "--relay", r.url, "--token", hs256(`{"exp":4102444800,`+claims+"}"), "-m", "21", "news")
		assert.Equal(t, want == "", result.code == 0, claims)
		assert.Contains(t, result.errOut, want)
	}
	for _, condition := range []string{"", "verified", "hd=", "=x", "hd=a,b", "a=1,b=2", "a=1 b=2", "a==1", "a!=1", "a>=1", `a="1`} {
		result := sotto(t, "serve", "--port", "0", "--jwt-secret", secret, "--jwt-claim", condition)
		assert.Equal(t, cli.ExitUsage, result.code, condition)
		assert.Contains(t, result.errOut, "--jwt-claim", condition)
	}
}

func TestAccessFlagsInSeveralPlaces(t *testing.T) {
	t.Parallel()
	home(t)
	config := fileWith(t, "jwt-claim = tid=acme\njwt-issuer = a\n")
	r := runRelay(t, "--config", config, "--jwt-secret", fileWith(t, jwtSecret), "--jwt-claim", "groups=staff", "--jwt-issuer", "b")
	assert.Contains(t, r.errOut.String(), "--jwt-issuer is ignored there")
	for claims, want := range map[string]string{
		`"tid":"acme","groups":["staff"]`:  "",
		`"tid":"other","groups":["staff"]`: "tid",
		`"tid":"acme"`:                     "groups",
	} {
		result := sotto(t, "pub", "--relay", r.url, "--token", hs256(`{"exp":4102444800,"iss":"b",`+claims+"}"), "-m", "21", "news")
		assert.Equal(t, want == "", result.code == 0, claims)
		assert.Contains(t, result.errOut, want)
	}
}

func TestJWTWithRecipients(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	r := runRelay(t, "--jwt-secret", fileWith(t, jwtSecret))
	identity, own := person(t)
	_, backend := person(t)
	token := hs256(`{"exp":4102444800,"sotto":{"recipients":["` + backend + `"]}}`)
	env := environment{"SOTTO_RELAY": r.url, "SOTTO_IDENTITY": identity, "SOTTO_TOKEN": token}
	startIn(t, env, "send", backend, "-m", "hello").exits(0)
	refused := startIn(t, env, "send", own, "-m", "hello").exits(cli.ExitFailed)
	assert.Contains(t, refused.errOut, "the token does not allow this recipient")
	assert.Contains(t, startIn(t, env, "doctor", r.url).exits(0).out, "only listed recipients")

	_, code := offerLink(t, env)
	fresh := environment{"SOTTO_RELAY": r.url, "SOTTO_TOKEN": token, "SOTTO_IDENTITY": filepath.Join(t.TempDir(), "identity")}
	assert.Contains(t, startIn(t, fresh, "device", "join", "--yes", code).exits(cli.ExitFailed).errOut, "token lists recipients")
}
