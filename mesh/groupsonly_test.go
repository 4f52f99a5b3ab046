package mesh

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

// A visit has Ann at relay A. Cat lives at relay C, and uses a group at A.
type visit struct {
	*testing.T
	a, c    *node
	ann     *relayclient.Client
	standby bool
}

var visitor = testenv.NumberedIdentity(2)

// eachVisit runs a test with a yielding session, and with an ordinary one that skips letters.
func eachVisit(t *testing.T, test func(*visit)) {
	for name, standby := range map[string]bool{"yielding": true, "skipping": false} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				v := &visit{T: t, a: w.start("a", ""), c: w.start("c", "a"), standby: standby}
				settle()
				v.ann = v.a.user(testenv.NumberedIdentity(1))
				test(v)
				settle()
				w.balanced()
			})
		})
	}
}

func (v *visit) follow() *relayclient.Client {
	defer settle()
	return v.a.user(visitor, func(c *relayclient.Config) {
		c.Store = inbox.NewMemoryState(nil)
		c.SharedIdentity = v.standby
		c.GroupsOnly = true
	})
}

func (v *visit) receiveAt(n *node) *relayclient.Client {
	defer settle()
	return n.user(visitor)
}

func (v *visit) write(text string, options ...relayclient.SendOption) {
	_, err := v.ann.Send(v.Context(), visitor.Public(), relayclient.Text(text), options...)
	require.NoError(v, err)
}

func (v *visit) arrives(at *relayclient.Client, texts ...string) {
	v.Helper()
	began := time.Now()
	for _, text := range texts {
		require.Equal(v, text, letter(v, at))
	}
	require.Less(v, time.Since(began), 5*time.Second)
}

func TestGroupsOnlyAfterTheReceiver(t *testing.T) {
	eachVisit(t, func(v *visit) {
		receiver := v.receiveAt(v.c)
		follower := v.follow()
		v.write("1")
		v.write("2", relayclient.Until(relayclient.Stored))
		v.arrives(receiver, "1", "2")

		// A yielding session is offered the letters of those to whom it has written.
		for _, from := range []*relayclient.Client{follower, receiver} {
			_, err := from.Send(v.Context(), v.ann.Key(), relayclient.Text("hello"))
			require.NoError(v, err)
			v.arrives(v.ann, "hello")
		}
		v.write("3")
		v.write("4", relayclient.Until(relayclient.Stored))
		v.arrives(receiver, "3", "4")
	})
}

func TestGroupsOnlyBeforeTheReceiver(t *testing.T) {
	eachVisit(t, func(v *visit) {
		require.NoError(v, v.receiveAt(v.c).Close())
		settle()
		v.write("before")
		v.follow()
		v.write("meanwhile")
		receiver := v.receiveAt(v.c)
		v.write("after")
		v.arrives(receiver, "before", "meanwhile", "after")
	})
}

func TestGroupsOnlyWhileTheReceiverMoves(t *testing.T) {
	eachVisit(t, func(v *visit) {
		if !v.standby {
			return // the receiver would replace the session
		}
		v.follow()
		for _, n := range []*node{v.a, v.c, v.a, v.c} {
			v.write("stored")
			receiver := v.receiveAt(n)
			v.write("live")
			v.arrives(receiver, "stored", "live")
			settle()
			require.NoError(v, receiver.Close())
			settle()
		}
	})
}

func TestGroupsOnlyKeepsRequestsToJoin(t *testing.T) {
	eachVisit(t, func(v *visit) {
		ctx, cancel := context.WithTimeout(v.Context(), 5*time.Minute)
		defer cancel()
		receiver := v.receiveAt(v.c)
		group, err := v.follow().NewGroup(ctx)
		require.NoError(v, err)
		link, err := group.NewLink(ctx, relayclient.LinkOptions{})
		require.NoError(v, err)

		v.write("1")
		request, err := v.ann.JoinGroup(ctx, link, "Ann")
		require.NoError(v, err)
		v.write("2")
		_, err = request.Wait(ctx)
		require.NoError(v, err)
		v.arrives(receiver, "1", "2")
	})
}
