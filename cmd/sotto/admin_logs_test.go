package main

import (
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A frameClient exchanges single frames with a relay.
type frameClient struct {
	*brepconn.Client
	t  *testing.T
	id *crypto.Identity
}

func connectFrames(t *testing.T, url string, id *crypto.Identity) frameClient {
	conn, err := ws.Dialer(url+"/brep", nil)(t.Context())
	require.NoError(t, err)
	c, err := brepconn.Connect(t.Context(), conn, &brepconn.ClientOptions{Identity: id})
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
		Admins: roster.SignAdmins(owner, crypto.GroupID{1}, 1, nil), Serial: 1, Epoch: 1, Relay: c.Relay().Key, KeyBlock: []byte{1},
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
	assert.Contains(t, string(with), `"logs"`)
	_, without := connectFrames(t, runRelay(t, "--no-logs").url, owner).call(frame.TypeRequest, []byte(capabilities))
	assert.NotContains(t, string(without), `"logs"`)
}
