package groups

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// Env describes the client's surroundings at the time of an event.
type Env struct {
	Now      int64 // by the local clock, in milliseconds since 1970
	RelayNow int64 // by the clock of the latest relay, or zero if none has told it

	Login  int // counts the connections
	Status Status

	// These are set while the client is Online.
	Relay   crypto.PublicKey
	Logs    bool // the relay keeps rosters
	Listing bool // its list of the client's groups is on its way

	WhyNoLogs string // the relay's reason if Logs is false, or empty
}

// A Status is that of the connection.
type Status uint8

const (
	Offline    Status = iota
	Connecting        // logged in, but the relay has not yet said what it can do
	Online
)

// An Event is one of the types from Tick to Sent.
type Event interface{ event() }

type (
	// Tick reports only that the Env has changed, or that the time of Output.Wake has come.
	Tick struct{}

	// A Call is a request of the application. It is answered by Done.
	Call struct {
		Token int
		Op    Op
		Keys  []crypto.PublicKey

		// Epoch, unless it is zero, makes an Add fail with ErrNewEpoch if the group has left that epoch, or has to.
		// The Add then cannot follow a removal, as it would if it were repeated after one.
		Epoch uint32

		// AcceptsLoss lets a change start an epoch although the client lacks the current key. The log keys that it
		// does not have are then lost to it, and to all newcomers.
		AcceptsLoss bool

		// Roster is the one whose key block a Reseal is to replace. The call does nothing if there is another by then.
		Roster [16]byte

		// SignsAgain makes SetAdmins raise the admin serial even if the list stays the same.
		SignsAgain bool
	}

	// Cancel withdraws a Call, which may take effect all the same.
	Cancel struct{ Token int }

	// Received is an authentic letter. It is answered by Done.
	Received struct {
		Token   int
		Letter  Letter
		LogKeys roster.LogKeys // that of Letter.Key, in a RosterLetter
	}

	// Listed is the group's row in the relay's list.
	Listed struct {
		Roster [16]byte
		Used   bool
		Left   bool // the relay remembers that the client's key has left
	}

	// Noticed is the relay's notice of a new roster. If all fields are zero, any roster may have changed.
	Noticed struct {
		Roster  [16]byte
		Epoch   uint32
		Removed bool // the roster lacks the client, so the other fields are zero
	}

	// Recorded is what the identity's devices have recorded about the group.
	Recorded struct{ Membership Membership }

	// Late reports a publication that cannot be opened yet.
	Late struct{}

	// Outdated reports a member that has published under an old key.
	Outdated struct{ Member crypto.PublicKey }

	// Decided answers Decide.
	Decided struct{ Accept bool }

	// Fetched answers Fetch.
	Fetched struct {
		Roster   *roster.Roster     // nil if the relay has none that lists the client
		Key      *crypto.GroupKey   // nil unless it is known to belong to Roster
		LogKeys  roster.LogKeys     // that of Key last
		Complete bool               // LogKeys includes the earlier ones
		Withheld bool               // the whole key block gives the key to nobody but its signer
		Left     []crypto.PublicKey // those of Fetch.Adding that Roster lists although they have left
		Framed   []crypto.PublicKey // those of Fetch.Adding that can open their frame in the key block with their identity alone
		Forward  *Forward           // nil unless the relay has a move
		Err      error

		// Recorded says that another of the identity's devices has accepted the group, so the application is not asked.
		Recorded bool
	}

	// Signed answers Sign.
	Signed struct {
		Roster   *roster.Roster // nil if there are too many members
		Key      *crypto.GroupKey
		LogKeys  roster.LogKeys // that of Key
		Unsealed []Failure      // members without a frame in the key block
		Err      error
	}

	// Submitted answers Submit. Err is ErrOutrun if the relay has a roster that ours cannot replace.
	Submitted struct{ Err error }

	// Sent answers Send, when the letters are in the client's outbox.
	Sent struct{ Failures []Failure }
)

// An Op is what a Call asks for.
type Op uint8

const (
	Create Op = iota + 1
	Add
	Remove
	SetAdmins
	Share
	Host // the owner gives the relay the roster; a member asks the owner to
	Move
	Leave   // or refuse an invitation
	Compare // with the relay's roster, which is repaired if need be
	Reseal  // the key block, to the lasting cards that the driver has found

	repair       // only what is due anyway
	removeLeaver // for a LeaveSignal
	hostOnRequest
)

// IsChange reports whether an Op is one of the application's changes to the members, the admins or the relay.
func (o Op) IsChange() bool { return o == Add || o == Remove || o == SetAdmins || o == Move }

// A Failure is a member that could not be given something.
type Failure struct {
	Peer crypto.PublicKey
	Err  error
}

// A Letter is a message between two clients about the group.
type Letter struct {
	Kind Kind
	Peer crypto.PublicKey // the sender or the recipient

	Epoch    uint32           // of a signal
	Key      *crypto.GroupKey // of a KeyLetter, RosterLetter or Supply
	Marked   bool             // the sender of a KeyLetter keeps a roster
	Hosted   bool             // a received KeyLetter is about a hosted group
	Roster   *roster.Roster   // of a RosterLetter or Evidence
	Removals []roster.Removal // of Evidence
	Push     bool             // of an outgoing letter: it is the first that tells a newcomer, and causes a push
}

// A Kind is that of a Letter. Signals have the number of their roster.SignalKind.
type Kind uint8

const (
	AskSignal Kind = iota + 1
	ChangedSignal
	RemovedSignal
	LeaveSignal
	HostSignal
	NeedKeySignal

	KeyLetter
	RosterLetter
	Supply // answers NeedKeySignal
	Evidence
)

// An Effect is one of the types from Fetch to Report.
type Effect interface{ effect() }

// At most one Fetch, Sign or Submit is in progress, and at most one Send and one Decide. Each must be
// answered. If the connection is lost, the answer's error is ErrDisconnected.
type (
	// Fetch reads the relay's roster. The answer has Have if that is the relay's.
	Fetch struct {
		Have       *roster.Roster     // may be nil
		Whole      bool               // with the whole key block
		Joined     bool               // the client is a member, not merely invited
		Candidates []*crypto.GroupKey // to try on a whole block, if the client's frame does not open
		Adding     []crypto.PublicKey // for Fetched.Left and Fetched.Framed

		// Invitation says that the application has not asked for the group. The answer may have no roster if the
		// key has left, or if such fetches have cost too much; the driver then reports the group as Listed later.
		Invitation bool
	}

	// Sign makes a roster, and its key block if it is hosted.
	Sign struct {
		Draft   roster.Roster      // Admins needs a signature unless its serial is that of Base; members are in the order of joining
		Base    *roster.Roster     // may be nil
		Key     *crypto.GroupKey   // nil asks for a new one; otherwise the frames of Base may be reused
		LogKeys roster.LogKeys     // for the key block
		Renew   []crypto.PublicKey // members whose cards are to be looked up again
	}

	// Submit gives the relay a roster with its key block.
	Submit struct {
		Roster *roster.Roster
		Repair bool

		// Basis, unless it is zero, is the admin serial on which the owner has based a repair. The relay refuses it if
		// another of the owner's sessions has made a change meanwhile.
		Basis uint32
	}

	// Send queues letters. Those to the same peer keep their order.
	Send struct {
		Letters []Letter
		Left    uint32 // unless it is zero, the relay is told that the client has left in this epoch
	}

	// Decide asks the application whether to join the group.
	Decide struct{ Inviter crypto.PublicKey }

	// Done ends a Call or a Received. If Err is nil, a change has been made in spite of Failures.
	Done struct {
		Token    int
		Err      error
		Failures []Failure
	}

	// Departed reports that the client has started an epoch in which nobody was removed against their will, so
	// invitation links may outlast it. It must be recorded before the new State is shown.
	Departed struct{ From, To uint32 }

	// Report is an error that no call returns.
	Report struct{ Err error }
)

// Output is the result of a step.
type Output struct {
	Store   bool // the State has changed, and must be stored before any of the effects
	Effects []Effect
	Wake    int64 // when the machine next needs a Tick, or zero
}

func (Tick) event()      {}
func (Call) event()      {}
func (Cancel) event()    {}
func (Received) event()  {}
func (Listed) event()    {}
func (Noticed) event()   {}
func (Recorded) event()  {}
func (Late) event()      {}
func (Outdated) event()  {}
func (Decided) event()   {}
func (Fetched) event()   {}
func (Signed) event()    {}
func (Submitted) event() {}
func (Sent) event()      {}

func (Fetch) effect()    {}
func (Sign) effect()     {}
func (Submit) effect()   {}
func (Send) effect()     {}
func (Decide) effect()   {}
func (Done) effect()     {}
func (Departed) effect() {}
func (Report) effect()   {}
