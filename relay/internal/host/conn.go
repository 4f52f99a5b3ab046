package host

import (
	"context"
	"net/netip"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/push"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// A Conn is a connection. Unless a method says otherwise, it may be called from any goroutine.
type Conn interface {
	Server() *Server
	Context() context.Context // done when the connection begins to end
	Source() netip.Prefix
	Limited(limit string)

	// These return what the session's token allows for logs, and for stored files.
	Permissions() (read, write bool)
	FilePermissions() (read, write bool)

	// MaySendTo reports whether the session's relay.Permit.Recipients allow a recipient.
	MaySendTo(inbox.Address) bool

	// AdmitGuests lets the session's claim succeed for a guest, or for an applicant or a new device, whom the dialect must
	// then restrict. It may be called only before the claim.
	AdmitGuests(Pass)

	// Invitation returns the standing by which the session was admitted, if any, and its relay.Permit.Sponsor.
	Invitation() (standing guests.Standing, sponsor string)

	// ClaimRole gives the role to a standby session (see package standby), and returns when the peer's notice has been
	// queued. It may be called only during Receive.
	ClaimRole() error

	// PingBeforeMatches makes the server pair the session only after a sign of life. It must be called before the session's
	// first Port.Match. ping is called from any goroutine and under locks, so it may do nothing but send a reply. The session
	// calls AnsweredMatchPing when its peer has answered. Both methods may be called only during Receive.
	PingBeforeMatches(ping func())
	AnsweredMatchPing()

	// Worker returns the session's part in a pool, or nil if the session is not a worker.
	Worker() *pool.Worker

	// Admission returns what a push subscription keeps of the session's permit.
	Admission() push.Admission

	// AnnounceDevice tells the other nodes for which device the session holds back pushes. It may be called only during Receive.
	AnnounceDevice(device [16]byte) error

	// These may be called only during Receive. The first two return the refusal of the policy, if any.
	// Wait stops reading from the peer until ready can be received from, and fails if the connection ends.
	AskToRead(log inbox.Address) error
	AskToWrite(log inbox.Address, size int) error
	Wait(ready <-chan struct{}) error
	Batch() uint32 // the same for frames that have arrived together

	// CheckRead is AskToRead for something that the peer has not asked for. A refusal never ends the connection.
	CheckRead(log inbox.Address) error

	// Answer is Port.Reply. If f is not nil, the write is left to it.
	Answer(frame []byte, f *sendq.Flusher)

	// WaitForRoom must be called before each page is sent, unless HasRoom returns true. It returns false if the connection
	// ends. The others are the methods for pages of sendq.Queue. If f is not nil, the write is left to it.
	WaitForRoom() bool
	HasRoom() bool
	SendPage(frame []byte, f *sendq.Flusher)
	SendHeldPage(prefix, body []byte, hold budget.Hold, f *sendq.Flusher)
	SharesPages() bool

	// WaitForSmallRoom is WaitForRoom for a page of a few hundred bytes. It does not wait for the large pages,
	// which a long read would keep replacing.
	WaitForSmallRoom() bool

	// StoreFailed must be told of an unexpected error of the store before the peer is.
	StoreFailed(error)

	// Announce has the Keepers of all nodes woken for an address.
	Announce(inbox.Address)
}

// A Pass is the token of a session that may be a guest's, as its dialect has read it. It is zero unless that is a pass.
type Pass struct {
	Token string
	ID    string

	// These are set for a device pass: the number of its code, and the game in which its maker waits.
	DeviceNumber uint32
	Game         string
}
