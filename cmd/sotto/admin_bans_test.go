//go:build (long || medium) && unix

package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// serveEverything starts a relay with all entrances, that takes JWTs.
func serveEverything(t *testing.T, o operator, args ...string) *running {
	return runRelay(t, append(args, "--jwt-secret", fileWith(t, jwtSecret), "--contacts", "open", "--limits", "off", "--json-in-use", "share", "--admin", o.socket,
		"--listen", "tcp://127.0.0.1:0", "--listen", "tcp://127.0.0.1:0?dialect=json", "--listen", "udp://127.0.0.1:0")...)
}

func TestBansOfSubjectsAndTokens(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	o := newOperator(t)
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	static := newVisitor(t, "hush-7c1e09b4f2d8a653")
	eve, leaked := newVisitor(t, hs256(`{"exp":4102444800,"sub":"auth0|e v"}`)), newVisitor(t, hs256(`{"exp":4102444800,"sub":7}`))
	args := []string{"--data", t.TempDir(), "--tokens", fileWith(t, static.token)}
	r := serveEverything(t, o, args...)
	web := r.ready.Listeners[0].URL
	for _, v := range []visitor{static, eve, leaked} {
		_, err := v.blind(t, web)
		require.NoError(t, err)
	}
	box, streaming, streamEnded := eve.mailbox(t, web, mailbox.ClientOptions{}), make(chan struct{}), make(chan error, 1)
	_, err := box.Store(ctx, eve.Public(), "hello")
	require.NoError(t, err)
	go func() {
		streamEnded <- box.Stream(ctx, func(context.Context, *mailbox.Letter) error { close(streaming); return nil })
	}()
	<-streaming

	for _, who := range []string{"ann", "ann@example.org", "auth0|e v", strings.Repeat("A", 43), static.token, leaked.token, "subject:token on line 1", "subject:", "token:", "token-id:7"} {
		result := o.run("ban", who)
		assert.Equal(t, cli.ExitUsage, result.code, who)
		assert.NotRegexp(t, "hush|eyJ", result.errOut)
	}
	o.output("kick", static.token) // which is not logged
	assert.Contains(t, o.run("ban", "7").errOut, "subject:NAME")
	assert.Equal(t, access.TokenID(leaked.token), o.object("sessions", "subject:7")["token_id"])
	assert.EqualValues(t, 1, o.object("ban", "subject:auth0|e v")["ended"])
	assert.ErrorContains(t, <-streamEnded, "banned")
	assert.EqualValues(t, 1, o.object("ban", "token:"+leaked.token)["ended"])
	assert.Contains(t, sottoIn(t, static.token+" # Ann\n", nil, "admin", "--admin", o.socket, "ban", "token:-").out, "1 session ended")
	require.Zero(t, r.end())
	assert.NotRegexp(t, "hush|eyJ", r.errOut.String())

	r = serveEverything(t, o, args...)
	replacement := newVisitor(t, hs256(`{"exp":4102444801,"sub":7}`))
	for name, e := range entrances(t, r.ready) {
		for _, v := range []visitor{static, eve, leaked} {
			assert.ErrorContains(t, e.enter(ctx, v), "banned", name)
		}
		assert.NoError(t, e.enter(ctx, replacement), name)
	}
	for _, who := range []string{`subject:"auth0|e v"`, "token-id:" + access.TokenID(leaked.token), "token-id:" + access.TokenID(static.token)} {
		assert.Contains(t, o.output("bans"), who)
		assert.Equal(t, true, o.object("unban", who)["lifted"])
	}
	assert.NoError(t, entrances(t, r.ready)["brep over tcp"].enter(ctx, eve))
}

func TestSubjectIsNotTakenForAName(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	r := serveEverything(t, o)
	c, err := jsonmsg.Connect(t.Context(), ws.Dialer(r.ready.Listeners[0].URL+"/json", nil), &jsonmsg.ClientOptions{Address: "nick", Token: hs256(`{"exp":4102444800,"sub":"eve"}`)})
	require.NoError(t, err)
	defer c.Close()
	for _, verb := range []string{"kick", "ban"} {
		assert.Contains(t, o.run(verb, "eve").errOut, "subject:NAME")
	}
	assert.Equal(t, "json:nick", o.object("ban", "nick")["target"])
	assert.Equal(t, "json:eve", o.object("ban", "json:eve")["target"])
}

func TestDamagedBanClosesEveryEntrance(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	data := t.TempDir()
	db, err := disk.Open(serve.StoreDir(data), nil)
	require.NoError(t, err)
	require.NoError(t, db.State().Put(t.Context(), "bans", "ueve", []byte("damaged")))
	require.NoError(t, db.Close())
	require.NoError(t, testenv.Identity(t).Save(filepath.Join(data, "identity")))
	r, ann := serveEverything(t, o, "--data", data), newVisitor(t, hs256(`{"exp":4102444800}`))
	web := "http" + r.ready.Listeners[0].URL[2:]
	for _, path := range []string{"/readyz", "/relay/key?access_token=" + ann.token} {
		status, _ := request(t, http.MethodGet, web+path)
		assert.Equal(t, http.StatusServiceUnavailable, status, path)
	}
	all := entrances(t, r.ready)
	for _, name := range []string{"brep over ws", "brep over tcp", "json over ws", "json over tcp"} {
		assert.Error(t, all[name].enter(t.Context(), ann), name)
	}
	assert.Contains(t, o.run("bans").errOut, "nobody is admitted")
	o.output("bans", "--discard-unreadable")
	assert.NoError(t, all["brep over ws"].enter(t.Context(), ann))
}

func TestGroupPermissionsOfAJWT(t *testing.T) {
	t.Parallel()
	secret := fileWith(t, jwtSecret)
	lenient, strict := runRelay(t, "--jwt-secret", secret, "--limits", "off"), runRelay(t, "--jwt-secret", secret, "--limits", "off", "--jwt-deny-unlisted")
	for _, c := range []struct {
		relay        *running
		claim, wants string
	}{
		{lenient, `"other":1`, "room game blind"},
		{lenient, `"sotto":{"publish":[],"subscribe":[]}`, "room game blind"},
		{lenient, `"sotto":{"rooms":[]}`, "game blind"},
		{lenient, `"sotto":{"rooms":["a/+"],"games":["b"],"blind":["b"]}`, "room"},
		{lenient, `"sotto":{"rooms":["b"],"games":["a/1"],"blind":["a/#"]}`, "game blind"},
		{strict, `"other":1`, ""},
		{strict, `"sotto":{"publish":["#"],"subscribe":["#"]}`, ""},
		{strict, `"sotto":{"games":["#"]}`, "game"},
	} {
		v, url := newVisitor(t, hs256(`{"exp":4102444800,`+c.claim+"}")), c.relay.url
		check := func(kind string, denied bool) {
			t.Helper()
			assert.Equal(t, !strings.Contains(c.wants, kind), denied, "%s with %s", kind, c.claim)
		}
		native, err := dial.Connect(t.Context(), url, v.Identity, &dial.Options{Token: v.token})
		require.NoError(t, err)
		_, err = native.JoinRoom(t.Context(), "a/1")
		check("room", err != nil)
		if !strings.Contains(c.wants, "game") { // otherwise it would wait
			_, err = native.FindMatch(t.Context(), "a/1")
			assert.ErrorContains(t, err, "does not allow this game")
		}
		require.NoError(t, native.Close())

		json := talk(t, ws.Dialer(url+"/json?access_token="+v.token, nil))
		json.register(v.String()[:8])
		for kind, request := range map[string]string{"room": `{"t":"join_room","room":"a/1"}`, "game": `{"t":"find_match","game":"a/1"}`} {
			json.say(transport.Text, request)
			answer := json.hear()
			check(kind, strings.Contains(answer, "does not allow this "+kind))
		}
		require.NoError(t, json.Close(transport.CloseNormal, ""))

		check("blind", !blindKeyWorks(t, url, v.token))
	}
}

// blindKeyWorks reports whether a token may use the keys a/..., and checks that it may then do everything
// with them, and otherwise nothing.
func blindKeyWorks(t *testing.T, url, token string) bool {
	open := func(token string) talker { return talk(t, ws.Dialer(url+"/blind?access_token="+token, nil)) }
	holder, other := open(token), open(hs256(`{"exp":4102444800,"sotto":{"blind":["#"]}}`))
	key := "a/" + access.TokenID(token)
	// heard returns what has arrived before the answer to a rotation, and that answer.
	heard := func(c talker, from, to string) (all string) {
		c.say(transport.Binary, fmt.Sprintf("\x00{\"op\":\"rotate\",\"from\":%q,\"to\":%q}", from, to))
		for start := 0; !strings.Contains(all[start:], `"op":"rotate`); {
			start, all = len(all), all+c.hear()
		}
		return all
	}
	flush := func(c talker) string { return heard(c, key+"/old", key+"/new") }
	for _, c := range []talker{holder, other} {
		c.say(transport.Binary, "\x00"+`{"op":"subscribe","entityIds":["`+key+`"]}`)
		flush(c)
	}
	for _, c := range []talker{holder, other} {
		c.say(transport.Binary, string(blindFrame(key, 1))+"payload")
	}
	received := flush(holder)
	sent := strings.Contains(flush(other), "payload")
	received += flush(holder)
	assert.Equal(t, sent, strings.Contains(received, "payload"), "subscribing")
	assert.Equal(t, sent, strings.Contains(received, `"rotated"`), "rotating")
	return sent
}

func TestKilledBackupDoesNotOpen(t *testing.T) {
	t.Parallel()
	for _, written := range [][]string{nil, {"identity"}, {"identity", "store"}} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "store.incomplete"), nil, 0o600))
		if len(written) > 0 {
			require.NoError(t, newVisitor(t, "").Save(filepath.Join(dir, "identity")))
		}
		if len(written) > 1 {
			require.NoError(t, os.Mkdir(serve.StoreDir(dir), 0o700))
		}
		for _, quarantine := range []string{"--quarantine=false", "--quarantine"} {
			result := sotto(t, "serve", "--listen", "ws://127.0.0.1:0", "--data", dir, quarantine)
			assert.Equal(t, cli.ExitFailed, result.code)
			assert.Contains(t, result.errOut, "is a backup that was not completed")
		}
	}
}
