package delivery

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var bob = msg.Address{Realm: 1, Name: "bob"}

func newRouter(t *testing.T) *Router {
	return New(Config{
		StoreFailed: func(error) {},
		Context:     t.Context(), Inbox: inbox.NewMemory(nil), Ledger: new(ledger.Ledger), Tasks: tasks.NewGroup(),
		Budget: budget.New(1<<20, func() {}), Log: slog.Default(),
		Remote: func() Remote { return nil }, Extension: func(msg.Realm) any { return nil },
		FlushBytes: 1 << 10, AckTimeout: time.Hour, TakeoverBurst: 10, TakeoverInterval: time.Second,
	})
}

// A client is a session of bob, and the far end of its connection.
type client struct {
	session Session
	peer    transport.Conn
	ended   chan struct{}
}

func login(t *testing.T, r *Router, acks bool) *client {
	return loginWith(t, r, acks, &Claim{Address: bob})
}

func loginWith(t *testing.T, r *Router, acks bool, claim *Claim) *client {
	peer, conn := pipe.New()
	c, queue := &client{peer: peer, ended: make(chan struct{})}, new(sendq.Queue)
	queue.Init(conn, &sendq.Config{
		Encoder: c, Ledger: r.config.Ledger, Budget: r.config.Budget, WriteTimeout: time.Hour,
		Messages: 100, Bytes: 1 << 20, WindowMessages: 100, WindowBytes: 1 << 20,
	}, c)
	queue.SetOptions(sendq.Options{Acks: acks})
	c.session.Init(r, c, queue, new(sendq.Flusher))
	c.session.Quota = new(Quota)
	require.NoError(t, c.session.Attach(claim, func() {}))
	t.Cleanup(c.session.Close)
	return c
}

func (c *client) Limited(string)                    {}
func (c *client) Settled(msg.Receipt)               {}
func (c *client) Notify(msg.Notice, *sendq.Flusher) {}
func (c *client) RoleChanged(bool) []byte           { return nil }
func (c *client) Observes(*msg.Message) bool        { return false }
func (c *client) End(error)                         { close(c.ended) }
func (c *client) Ended() <-chan struct{}            { return c.ended }
func (c *client) WriteFailed(error, bool)           {}
func (c *client) AwaitingAcks()                     {}

func (c *client) Render(buf []byte, _ uint8, m *msg.Message) (transport.Kind, []byte, error) {
	return transport.Binary, append(buf, m.Data...), nil
}

func (c *client) received() (texts string) {
	_ = c.peer.SetReadDeadline(time.Now().Add(time.Second))
	for {
		_, data, err := c.peer.Read()
		if err != nil {
			return texts
		}
		texts += string(data)
	}
}

func send(r *Router, letter byte) msg.Status {
	origin := &Origin{Sender: new(client), Flusher: new(sendq.Flusher), Quota: new(Quota)}
	return r.Send(&msg.Message{To: bob, ID: msg.ID{letter}, Data: []byte{letter}}, origin, time.Time{}).Status
}

func TestBacklogPrecedesLiveMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(t)
		assert.Equal(t, msg.Stored, send(r, 'a'))
		c := login(t, r, false)
		send(r, 'b')
		assert.Equal(t, "ab", c.received())
		assert.Equal(t, msg.Delivered, send(r, 'c'))
		assert.Equal(t, "c", c.received())
		assert.False(t, r.Waiting(bob))
		assert.EqualValues(t, 3, r.config.Ledger.Count(ledger.Delivered))
	})
}

func TestTakeoverInheritsUnackedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(t)
		old := login(t, r, true)
		synctest.Wait()
		send(r, 'a')
		send(r, 'b')
		assert.Equal(t, "ab", old.received())
		old.session.Acknowledge(msg.Address{}, msg.ID{'a'}, nil)
		successor := login(t, r, false)
		<-old.ended
		send(r, 'c')
		assert.Equal(t, "bc", successor.received())
	})
}

// A holder is a Remote that keeps what it is offered.
type holder struct {
	Remote
	returns []func()
}

func (h *holder) Comes(msg.Address)   {}
func (h *holder) Came(msg.Address)    {}
func (h *holder) Went(msg.Address)    {}
func (h *holder) Removed(msg.Address) {}

func (h *holder) Forward(m msg.Message, t Ticket) bool {
	h.returns = append(h.returns, func() { t.Return(&m) })
	return true
}

func TestForwardedMessagesKeepTheirPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, remote := newRouter(t), new(holder)
		r.config.Remote = func() Remote { return remote }
		assert.Equal(t, msg.Pending, send(r, 'a'))
		c := login(t, r, false)
		assert.Equal(t, msg.Pending, send(r, 'b'))
		assert.Empty(t, c.received())
		for _, giveBack := range remote.returns {
			giveBack()
		}
		assert.Equal(t, "ab", c.received())
		assert.True(t, r.Live(bob))
	})
}

func TestRefusedPutsEndATentativeBacklog(t *testing.T) {
	refused, stored := flow{phase: tentative, inFlight: 1}, flow{phase: tentative, inFlight: 1}
	refused.landed(0)
	stored.landed(5)
	assert.Equal(t, live, refused.phase)
	assert.False(t, stored.catchUp(5), "entry 5 is unread")
	assert.True(t, stored.catchUp(6))
}

// An origin remembers its last recipient, which must not outlive that recipient's sessions.
func TestOriginFindsARecipientThatCameBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRouter(t)
		r.config.Inbox = nil // which would look the recipient up again
		origin := &Origin{Sender: new(client), Flusher: new(sendq.Flusher), Quota: new(Quota)}
		send := func(to msg.Address, text string) msg.Status {
			return r.Send(&msg.Message{To: to, Data: []byte(text)}, origin, time.Time{}).Status
		}
		first := login(t, r, false)
		assert.Equal(t, msg.Delivered, send(bob, "a"))
		assert.Equal(t, msg.Refused, send(msg.Address{Realm: 2, Name: bob.Name}, "b"))
		assert.Equal(t, msg.Delivered, send(bob, "c"))
		assert.Equal(t, "ac", first.received())
		first.session.Vacate()
		second := login(t, r, false)
		assert.Equal(t, msg.Delivered, send(bob, "d"))
		assert.Equal(t, "d", second.received())
	})
}
