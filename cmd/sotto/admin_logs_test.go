//go:build (long || medium) && unix

package main

import (
	"crypto/rand"
	"encoding/hex"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A frameClient exchanges single frames with a relay.
type frameClient struct {
	*brepclient.Client
	t  *testing.T
	id *crypto.Identity
}

func connectFrames(t *testing.T, url string, id *crypto.Identity) frameClient {
	conn, err := ws.Dialer(url+"/brep", nil)(t.Context())
	require.NoError(t, err)
	c, err := brepclient.Connect(t.Context(), conn, &brepclient.ClientOptions{Identity: id})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return frameClient{c, t, id}
}

// call sends a frame, and returns its id and the payload of the next frame from the relay.
func (c frameClient) call(typ frame.Type, payload ...[]byte) ([16]byte, []byte) {
	f := &frame.Brep{Type: typ, Sender: c.id.Public(), Payload: slices.Concat(payload...)}
	rand.Read(f.ID[:])
	require.NoError(c.t, c.Send(c.t.Context(), f))
	in, err := c.Receive()
	require.NoError(c.t, err)
	return f.ID, in.Payload
}

func (c frameClient) log(typ frame.Type, payload ...[]byte) ([16]byte, logs.Reply) {
	id, in := c.call(typ, payload...)
	r, err := logs.DecodeReply(in)
	require.NoError(c.t, err)
	return id, r
}

func TestAdminLogs(t *testing.T) {
	t.Parallel()
	o, owner, data := newOperator(t), testenv.Identity(t), t.TempDir()
	r := runRelay(t, "--admin", o.socket, "--data", data, "--limit", "log-entries=2")
	c := connectFrames(t, r.url, owner)
	hosted, err := roster.Sign(owner, roster.Roster{
		Admins: roster.SignAdmins(owner, crypto.GroupID{1}, 1, nil), Serial: 1, Epoch: 1, Relay: c.Relay().Key, KeyBlock: make([]byte, 4),
		Members: []roster.Member{{Key: crypto.PublicKey{7}}},
	})
	require.NoError(t, err)
	c.log(frame.TypeRoster, []byte{0}, hosted.Encoded, hosted.KeyBlock)
	feed, document := hosted.Address().Roster(), hosted.Address().Roster()
	feed[16], document[16] = byte(logs.KindFeed), byte(logs.KindDocument)
	add := func(log logs.ID, size int) ([16]byte, logs.Reply) {
		return c.log(frame.TypeAppend, (&logs.Header{Log: log}).Append(nil, frame.TypeAppend), make([]byte, size))
	}
	for range 3 {
		add(feed, 1000)
	}
	id, _ := add(document, 5000)
	_, page := c.log(frame.TypeRead, (&logs.Read{Log: document}).Append(nil))
	c.log(frame.TypeSnapshot, (&logs.Header{Log: document, Anchor: logs.Anchor{Seq: page.Entries[0].Seq, ID: id}}).Append(nil, frame.TypeSnapshot))

	group, rest := hex.EncodeToString(feed[:16]), ` +\S+ +`+owner.Public().String()+"\n"
	assert.Regexp(t, "^ID +KIND +ENTRIES +BYTES +OLDEST +OWNER\n"+
		group+"020{30} +document +2 +5336"+rest+group+"010{30} +feed +2 +2312"+rest+group+` +roster +1 +\d+`+rest+"$", o.output("logs", "list"))
	assert.Equal(t, 1, strings.Count(o.output("logs", "list", "--json"), `"members":["`+crypto.PublicKey{7}.String()+`"]`))
	assert.Empty(t, o.output("inbox", "list", "--json"))
	assert.EqualValues(t, 0, o.object("top", "--count", "1", "--interval", "10ms")["stored_messages"])

	largest := o.object("logs", "list", "--max", "1")["id"].(string)
	assert.Contains(t, o.run("logs", "erase", largest[:40]).errOut, "64 hexadecimal digits")
	assert.Equal(t, "2 entries deleted\n", o.output("logs", "erase", largest))
	backup := t.TempDir()
	o.output("backup", backup)
	assert.EqualValues(t, 3, o.object("logs", "erase", group)["deleted"])
	assert.Empty(t, o.output("logs", "list", "--json"))
	_, refusal := add(feed, 1)
	assert.Equal(t, frame.CodeNotInRoom, refusal.Code)
	assert.NotContains(t, o.output("top", "--json", "--count", "1", "--interval", "10ms"), "erased")

	to := "log:" + hex.EncodeToString(feed[:])
	listed := sotto(t, "inbox", "ls", backup)
	assert.Contains(t, listed.out, to, listed.errOut)
	assert.Equal(t, "2 messages deleted\n", sotto(t, "inbox", "purge", backup, to).out)

	const capabilities = `{"t":"capabilities","req":1}`
	_, with := c.call(frame.TypeRequest, []byte(capabilities))
	assert.Contains(t, string(with), `"logs",`)
	_, without := connectFrames(t, runRelay(t, "--no-logs").url, owner).call(frame.TypeRequest, []byte(capabilities))
	assert.Contains(t, string(without), `"logs":"logs are turned off by --no-logs`)
}

// hostGroup presents the roster of a group with one more member, and returns the id of its feed.
func (c frameClient) hostGroup(n byte) (feed logs.ID) {
	hosted, err := roster.Sign(c.id, roster.Roster{
		Admins: roster.SignAdmins(c.id, crypto.GroupID{n}, 1, nil), Serial: 1, Epoch: 1, Relay: c.Relay().Key, KeyBlock: make([]byte, 4),
		Members: []roster.Member{{Key: crypto.PublicKey{7}}},
	})
	require.NoError(c.t, err)
	_, reply := c.log(frame.TypeRoster, []byte{0}, hosted.Encoded, hosted.KeyBlock)
	require.Zero(c.t, reply.Code, reply.Reason)
	feed = hosted.Address().Roster()
	feed[16] = byte(logs.KindFeed)
	return feed
}

func (c frameClient) append(log logs.ID, size int) frame.Code {
	_, reply := c.log(frame.TypeAppend, (&logs.Header{Log: log}).Append(nil, frame.TypeAppend), make([]byte, size))
	return reply.Code
}

func TestOperatorSeesAndErasesFullLogs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	o, hog, other := newOperator(t), testenv.Identity(t), testenv.Identity(t)
	r := runRelay(t, "--admin", o.socket, "--data", t.TempDir(), "--limit", "store-bytes=4MB", "--metrics", "127.0.0.1:0")
	logsCheck := func() probe.Finding { _, found := doctor(t, r.url); return found["logs"] }
	assert.Equal(t, "ok", logsCheck().Status)
	assert.Contains(t, o.run("logs", "list", "--by", "source").errOut, "no source is recorded")

	c, quiet := connectFrames(t, r.url, hog), connectFrames(t, r.url, other)
	require.Zero(t, quiet.append(quiet.hostGroup(1), 100))
	feed := c.hostGroup(1)
	for c.append(feed, 500) == 0 {
	}
	assert.Equal(t, "warn", logsCheck().Status)
	for feed[17]++; c.append(feed, 1000) == 0; feed[17]++ {
	}
	assert.Equal(t, "FAIL", logsCheck().Status)
	assert.Contains(t, logsCheck().Text, "this address has used up its share")
	response, err := http.Get(r.ready.Metrics)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	metrics := string(body)
	assert.Contains(t, metrics, `sotto_log_refused_total{reason="source"} 2`)

	assert.Regexp(t, `^ID +LOGS +BYTES\nowner:`+hog.Public().String()+` +\d\d +1\d{5}\nowner:`+other.Public().String()+` +2 +\d{3}\n$`,
		o.output("logs", "list", "--by", "owner"))
	assert.Regexp(t, `^ID +LOGS +BYTES +CONNECTED FROM\nsource:[0-9a-f]{16} +\d\d +1\d{5} +127.0.0.1/32\n$`, o.output("logs", "list", "--by", "source"))
	for args, message := range map[string]string{
		"list --by size": "owner or source", "erase owner:12": "public key", "erase source:": "IP address", "erase source:127.0.0.0/8": "one IP address",
	} {
		assert.Contains(t, o.run(append([]string{"logs"}, strings.Fields(args)...)...).errOut, message)
	}
	assert.EqualValues(t, 0, o.object("logs", "erase", "source:192.0.2.1")["deleted"])

	o.output("logs", "erase", "owner:"+hog.Public().String())
	assert.Equal(t, "owner:"+other.Public().String(), o.object("logs", "list", "--by", "owner")["id"])
	assert.Equal(t, "ok", logsCheck().Status, "the share is free at once")
	assert.EqualValues(t, 2, o.object("logs", "erase", o.object("logs", "list", "--by", "source")["id"].(string))["deleted"])
	c.hostGroup(2)
	assert.EqualValues(t, 1, o.object("logs", "erase", "source:127.0.0.1")["deleted"])
	assert.Empty(t, o.output("logs", "list", "--json"))
}

func TestDoctorAndMetricsWarnOfAChatThatIsNearlyFull(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := runRelay(t, "--data", t.TempDir(), "--limit", "log-entries=50", "--metrics", "127.0.0.1:0")
	c := connectFrames(t, r.url, testenv.Identity(t))
	feed := c.hostGroup(1)
	for range 45 {
		require.Zero(t, c.append(feed, 10))
	}
	_, found := doctor(t, r.url)
	assert.Equal(t, "warn", found["logs"].Status)
	assert.Equal(t, "a chat is nearly full", found["logs"].Text)
	assert.Contains(t, found["logs"].Advice, "log-entries")

	response, err := http.Get(r.ready.Metrics)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	assert.Contains(t, string(body), `sotto_filling{what="chat"} 1`)
	assert.Contains(t, string(body), `sotto_filling{what="store"} 0`)
}

func TestDoctorFindsThatNoMoreLogsFit(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := runRelay(t, "--data", t.TempDir(), "--limits", "off", "--limit", "store-messages=40")
	c := connectFrames(t, r.url, testenv.Identity(t))
	feed := c.hostGroup(1)
	for range 100 {
		require.Zero(t, c.append(feed, 10), "entries do not count as messages")
	}
	for feed[17]++; c.append(feed, 10) == 0; feed[17]++ {
	}
	assert.EqualValues(t, 19, feed[17])
	_, found := doctor(t, r.url)
	assert.Equal(t, "FAIL", found["logs"].Status)
}
