package client

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/transport"
)

// A teammate is a client with a Store, and its handle for the group of a test.
type teammate struct {
	*Client
	*Group

	r     *rig
	id    *crypto.Identity
	key   crypto.PublicKey
	store inbox.State
	set   func(*Config)
}

// newOwner returns the owner of a new group.
func newOwner(t *testing.T, r *rig) *teammate {
	t.Helper()
	m := &teammate{r: r, id: testenv.NumberedIdentity(1), store: inbox.NewMemoryState(nil), set: allOf()}
	m.start()
	var err error
	m.Group, err = m.NewGroup(t.Context())
	require.NoError(t, err)
	return m
}

// meet starts a client that accepts the groups of m.
func (m *teammate) meet(seed byte, options ...func(*Config)) *teammate {
	other := &teammate{
		r: m.r, id: testenv.NumberedIdentity(seed), store: inbox.NewMemoryState(nil), Group: m.Group,
		set: allOf(takeFrom(m.id), allOf(options...)),
	}
	other.start()
	return other
}

// invite is meet followed by Add.
func (m *teammate) invite(t *testing.T, seed byte, options ...func(*Config)) *teammate {
	t.Helper()
	other := m.meet(seed, options...)
	require.NoError(t, m.Add(t.Context(), other.key))
	quiesce()
	return other
}

// start starts a Client, after closing the previous one.
func (m *teammate) start() {
	if m.Client != nil {
		_ = m.Close()
	}
	m.key = m.id.Public()
	m.Client = m.r.client(m.id, allOf(func(c *Config) { c.Store = m.store }, m.set))
	if m.Group != nil {
		m.Group = m.Client.Group(m.Owner(), m.ID())
	}
	quiesce()
}

func (m *teammate) state() *groups.State { return m.groups.table.Get(m.name).State }

func (m *teammate) say(t *testing.T, topic, text string, n Names) {
	t.Helper()
	_, err := m.Publish(t.Context(), topic, []byte(text), m.writing(n))
	require.NoError(t, err)
}

func (m *teammate) listen(t *testing.T, filter string, n Names) *Subscription {
	t.Helper()
	return listen(t, m.Client, filter, m.reading(n))
}

// takeLetter has c handle a letter about a group, and returns the error for which it was dropped, if any.
func takeLetter(c *Client, l *Letter) (err error) {
	c.count.trace.Dropped = func(_ crypto.PublicKey, why error) {
		if why != groupdriver.ErrUnasked { // the letter is valid
			err = why
		}
	}
	settled := make(chan struct{})
	settle := func() { close(settled) }
	c.groups.driver.Receiver().Receive(&groupdriver.Incoming{
		Content: crypto.Content{Type: l.Type, Data: l.Data}, From: l.From, Sealed: l.Protection == ProtectionSealed, Kept: true,
		Acknowledge: settle, Discard: settle, Skip: settle,
	})
	<-settled
	return err
}

// oldNames returns the names of earlier epochs under which c has retained values for a group.
func oldNames(c *Client, n groupdriver.Name) []groups.RetainedName {
	v := c.groups.table.Get(n)
	return slices.DeleteFunc(slices.Clone(v.Retained), func(r groups.RetainedName) bool { return r.Epoch == v.KeyEpoch() })
}

// storedGroups returns the groups in the Store of c.
func storedGroups(t *testing.T, c *Client) map[groupdriver.Name]*groups.State {
	all := make(map[groupdriver.Name]*groups.State)
	stored, err := newStore(&c.cfg).Groups()
	require.NoError(t, err)
	require.NoError(t, stored.Load(t.Context(), func(owner crypto.PublicKey, id crypto.GroupID, s *groups.State) {
		all[groupdriver.Name{Owner: owner, ID: id}] = s
	}))
	return all
}

func keysOf(members ...*teammate) (keys []crypto.PublicKey) {
	for _, m := range members {
		keys = append(keys, m.key)
	}
	return keys
}

// quiesce waits until the clients have done what they do by themselves.
func quiesce() {
	time.Sleep(time.Second)
	synctest.Wait()
}

// A filteredConn passes incoming frames through a function, which may change them, or return false to
// lose them.
type filteredConn struct {
	transport.Conn
	pass func(*frame.Brep) bool
}

func (c filteredConn) Read() (transport.Kind, []byte, error) {
	for {
		kind, b, err := c.Conn.Read()
		f, malformed := frame.DecodeBrep(b)
		if err != nil || malformed != nil {
			return kind, b, err
		}
		if c.pass(&f) {
			return kind, f.Append(nil), nil
		}
	}
}

func filterIncoming(pass func(*frame.Brep) bool) func(*Config) {
	return func(c *Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := dial(ctx)
			if err != nil {
				return nil, err
			}
			return filteredConn{conn, pass}, nil
		}
	}
}

// ignoreSignals makes a member go on using its keys when it is removed, as a hostile one does.
var ignoreSignals = filterIncoming(func(f *frame.Brep) bool {
	return !isNotice(f) && (f.Type != frame.TypeSealed || !strings.HasPrefix(string(f.ID[:]), "grup"))
})

func allOf(options ...func(*Config)) func(*Config) {
	return func(c *Config) {
		for _, set := range options {
			set(c)
		}
	}
}
