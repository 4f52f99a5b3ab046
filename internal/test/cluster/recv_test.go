//go:build (long || medium) && unix

package cluster

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestRecvGetsAllWaitingMail(t *testing.T) {
	t.Parallel()
	type server = *servetest.Process
	for name, start := range map[string]func(*testing.T) (senders, recipients server){
		"cluster": func(t *testing.T) (server, server) {
			nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()))
			return nodes[0], nodes[1]
		},
		"mesh": func(t *testing.T) (server, server) {
			far := servetest.Serve(t, "--mesh", "open", "--mesh-private-addresses")
			return servetest.Serve(t, "--mesh", "open", "--mesh-private-addresses", "--peer", far.URL()), far
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			senders, recipients := start(t)
			bob := newPerson(t, servetest.Program(t))
			key, err := crypto.ParsePublicKey(bob.address)
			require.NoError(t, err)
			letters := make([]client.Outgoing, 300) // more than a window
			for i := range letters {
				letters[i] = client.Outgoing{To: key, Content: client.Text(strconv.Itoa(i))}
			}
			alice := servetest.Connect(t, testenv.Identity(t), balanced(0, []server{senders}))
			_, err = alice.SendBatch(t.Context(), letters)
			require.NoError(t, err)
			require.NoError(t, alice.Flush(t.Context()))
			require.Equal(t, len(letters), bytes.Count(bob.run("recv", "--relay", recipients.URL()), []byte("\n")))
		})
	}
}
