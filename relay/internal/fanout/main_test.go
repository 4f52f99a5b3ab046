package fanout

import (
	"context"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func name(s string) msg.Address { return msg.Address{Realm: 1, Name: s} }

func newPublisher() *Publisher {
	return &Publisher{Ledger: new(ledger.Ledger), Flusher: new(sendq.Flusher)}
}

// A peer is a Member, and the far end of its connection.
type peer struct {
	t       *testing.T
	address msg.Address
	member  Member
	conn    transport.Conn
	notices chan msg.Notice
}

func newPeer(t *testing.T, address string) *peer {
	client, server := pipe.New()
	p := &peer{t: t, address: name(address), conn: client, notices: make(chan msg.Notice, 100)}
	p.member = Member{Conn: p, Queue: new(sendq.Queue), Flusher: new(sendq.Flusher), Limits: &Limits{AliasChain: 8}}
	p.member.Queue.Init(server, &sendq.Config{
		Encoder: p, Ledger: new(ledger.Ledger), Budget: budget.New(1<<20, func() {}),
		Messages: 100, Bytes: 1 << 20, ControlBytes: 1 << 16, WriteTimeout: time.Minute,
	}, p)
	return p
}

func (p *peer) Address() msg.Address                  { return p.address }
func (p *peer) Context() context.Context              { return p.t.Context() }
func (p *peer) KeepsUp() bool                         { return false }
func (p *peer) Limited(string)                        {}
func (p *peer) Notify(n msg.Notice, _ *sendq.Flusher) { p.notices <- n }
func (p *peer) End(err error)                         { p.t.Error(err) }
func (p *peer) WriteFailed(err error, _ bool)         { p.t.Error(err) }
func (p *peer) AwaitingAcks()                         {}

func (p *peer) Render(buf []byte, _ uint8, m *msg.Message) (transport.Kind, []byte, error) {
	return transport.Binary, append(buf, m.Data...), nil
}

func (p *peer) read() string {
	p.t.Helper()
	_, data, err := p.conn.Read()
	require.NoError(p.t, err)
	return string(data)
}

// unread returns the notices that have not been taken yet.
func (p *peer) unread() (notices []msg.Notice) {
	for len(p.notices) > 0 {
		notices = append(notices, <-p.notices)
	}
	return notices
}
