package storage

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

func TestMain(m *testing.M) { testenv.Main(pgtest.Main(m)) }

// relaySeed is the number of the relay's identity.
const relaySeed = 200

var quiet = slog.New(slog.DiscardHandler)

// openDisk opens a store that is closed with the test.
func openDisk(t testing.TB, dir string) *disk.DB {
	t.Helper()
	db, err := disk.Open(dir, &disk.Options{Logger: quiet})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

// A rig is a relay that speaks brep, and keeps hold of its sessions.
type rig struct {
	t       testing.TB
	bubbled bool // bubbled is set if the test runs in a synctest bubble.
	server  *relay.Server
	brep.Dialect

	mu       sync.Mutex
	sessions []session
}

// A session is both sides of one connection at the relay.
type session struct {
	relay.Session
	port *relay.Port
}

// newRig returns a rig that is closed with the test. set may be nil.
func newRig(t testing.TB, set func(*rig)) *rig {
	r := &rig{
		t:       t,
		server:  &relay.Server{Logger: quiet},
		Dialect: brep.Dialect{Identity: testenv.NumberedIdentity(relaySeed)},
	}
	if set != nil {
		set(r)
	}
	t.Cleanup(func() { _ = r.server.Close() })
	return r
}

// bubble runs f with a rig in a synctest bubble.
func bubble(t *testing.T, set func(*rig), f func(t *testing.T, r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, set)
		r.bubbled = true
		f(t, r)
	})
}

// NewSession calls the Dialect's, and notes the session.
func (r *rig) NewSession(p *relay.Port) (relay.Session, error) {
	s, err := r.Dialect.NewSession(p)
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.sessions = append(r.sessions, session{s, p})
	}
	return s, err
}

func (r *rig) session(i int) session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sessions[i]
}

// dial opens a connection that has read nothing yet.
func (r *rig) dial() transport.Conn { return r.server.Dial(r) }

// login connects a client.
func (r *rig) login(id *crypto.Identity) *peer {
	r.t.Helper()
	p, err := r.tryLogin(&brepclient.ClientOptions{Identity: id})
	require.NoError(r.t, err)
	if r.bubbled {
		synctest.Wait() // Until the relay is idle, it stores the client's messages.
	}
	return p
}

// secondary connects a client that does not read the inbox.
func (r *rig) secondary(id *crypto.Identity) *peer {
	r.t.Helper()
	p, err := r.tryLogin(&brepclient.ClientOptions{Identity: id, Secondary: true})
	require.NoError(r.t, err)
	return p
}

func (r *rig) tryLogin(options *brepclient.ClientOptions) (*peer, error) {
	conn := r.dial()
	c, err := brepclient.Connect(context.Background(), conn, options)
	if err != nil {
		return nil, err
	}
	return &peer{Client: c, t: r.t, id: options.Identity, raw: conn}, nil
}

// A peer is a Client in a test.
type peer struct {
	*brepclient.Client
	t   testing.TB
	id  *crypto.Identity
	raw transport.Conn
}

// put writes bytes as one message, past the Client.
func (p *peer) put(k transport.Kind, msg []byte) {
	p.t.Helper()
	n, err := p.raw.Write(k, [][]byte{msg})
	require.NoError(p.t, err)
	require.Equal(p.t, 1, n)
}

// frame returns a frame of this peer's.
func (p *peer) frame(typ frame.Type, payload ...[]byte) *frame.Brep {
	return &frame.Brep{Type: typ, Sender: p.id.Public(), Payload: bytes.Join(payload, nil)}
}

func (p *peer) send(f *frame.Brep) {
	p.t.Helper()
	require.NoError(p.t, p.Send(context.Background(), f))
}

// data sends DATA with this text.
func (p *peer) data(to *crypto.Identity, text string) {
	p.t.Helper()
	key := to.Public()
	p.send(p.frame(frame.TypeData, key[:], []byte(text)))
}

// next returns the next frame, which shares nothing with the conn.
func (p *peer) next() frame.Brep {
	p.t.Helper()
	f, err := p.Receive()
	require.NoError(p.t, err)
	f.Payload = bytes.Clone(f.Payload)
	return f
}

// text returns the text of the next frame, which is DATA.
func (p *peer) text() string {
	p.t.Helper()
	f := p.next()
	require.Equal(p.t, frame.TypeData, f.Type, "%+v", f)
	return string(f.Payload[len(crypto.PublicKey{}):])
}

func denied(t testing.TB, code frame.Code, response string) {
	t.Helper()
	require.Contains(t, response, `"ok":false,"code":"`+code.String()+`"`)
}
