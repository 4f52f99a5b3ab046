package relay

import (
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
)

// A Forwarder delivers messages to recipients connected to other relays. Package mesh
// implements it.
//
// Except for Stop, its methods may be called from any goroutine and under the server's
// locks. They must not block, and may call back only [Server.Online], [Server.Waiting],
// [Server.HasReceiver], [Server.Bound], [Port.Offer] and the Release method of the inbox.
//
// A standby session that handles only the letters about groups counts as no session here,
// except that those letters are not forwarded.
type Forwarder interface {
	Follower

	// Forward offers a message whose recipient has no local session, or that must stay
	// behind earlier forwarded messages. If it returns true, the Forwarder must later call
	// either Settle or Return, exactly once. If it returns false, the server handles the
	// message.
	Forward(*Forwarded) bool

	// Comes is called before an address gets a session. It must release the address's inbox
	// entries that are leased to other relays, so that new messages cannot overtake them.
	Comes(Address)

	// Came is called after an address gets a session, and Went after it loses its last one.
	// The state may have changed again by then; see [Server.HasReceiver].
	Came(Address)
	Went(Address)

	// Kept is called after a message is stored for an address without a session, and after
	// a session has left one in the inbox for another. See [Server.Wanted].
	Kept(Address)

	// Stop gives all pending messages back to the server before it returns, and disables
	// forwarding. Each Shutdown calls it, without locks, after all sessions have ended.
	Stop()
}

// HasReceiver is like [Server.Online], but does not count a standby session that handles only the
// letters about groups. It is for a [Forwarder], and so ignores the other nodes of a cluster.
func (s *Server) HasReceiver(a Address) bool {
	s.init()
	return s.router.HasReceiver(canonical(a))
}

// Wanted reports whether a session of this server may still consume an entry of the inbox.
// A [Forwarder] leaves such entries here.
func (s *Server) Wanted(e *inbox.Entry) bool {
	s.init()
	return s.router.Wanted(e)
}

// A replyForwarder is a Forwarder that can reach secondary sessions at other relays.
type replyForwarder interface {
	ForwardReply(m *Message) (sent bool)
}

// A borrowingForwarder is a Forwarder that must know when entries have left an inbox.
type borrowingForwarder interface {
	Removed(Address)
}

// A Forwarded is a message that was handed to a [Forwarder]. It owns a copy of the message's
// data, so it may be retained.
type Forwarded struct {
	Message
	ticket delivery.Ticket
}

// Settle reports the message's outcome at another relay to its sender. The status must not
// be Pending.
func (f *Forwarded) Settle(o Outcome) { f.ticket.Settle(&f.Message, o) }

// Return gives the message back to the server, which delivers it if the recipient now has a
// session, and otherwise stores or refuses it. Messages for one recipient keep the order in
// which they are returned.
func (f *Forwarded) Return() { f.ticket.Return(&f.Message) }

// remote returns the Mesh as package delivery uses it, or nil. It is called at each use, because a Mesh
// may be set after the handlers have been mounted.
func (s *Server) remote() delivery.Remote {
	if s.Mesh == nil {
		return nil
	}
	return meshRemote{s}
}

// meshRemote adapts Server.Mesh to delivery.Remote. It is a single pointer, so remote allocates nothing.
type meshRemote struct{ server *Server }

func (r meshRemote) Comes(a Address) { r.server.Mesh.Comes(a) }
func (r meshRemote) Came(a Address)  { r.server.Mesh.Came(a) }
func (r meshRemote) Went(a Address)  { r.server.Mesh.Went(a) }
func (r meshRemote) Kept(a Address)  { r.server.Mesh.Kept(a) }

func (r meshRemote) Removed(a Address) {
	if f, ok := r.server.Mesh.(borrowingForwarder); ok {
		f.Removed(a)
	}
}

func (r meshRemote) Forward(m Message, t delivery.Ticket) bool {
	return r.server.Mesh.Forward(&Forwarded{m, t})
}

func (r meshRemote) ForwardToSecondaries(m *Message) bool {
	f, ok := r.server.Mesh.(replyForwarder)
	return ok && f.ForwardReply(m)
}

// Notify passes on every notice if the Forwarder reaches secondary sessions, since the sender may be
// one of those.
func (r meshRemote) Notify(sender Address, n Notice, online bool) {
	if _, always := r.server.Mesh.(replyForwarder); always || !online {
		r.server.Mesh.Follow(sender, n)
	}
}
