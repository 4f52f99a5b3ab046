//go:build long || medium

package groups

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// A record holds the events of a simulation, without judging them. It is safe for concurrent use.
type record struct {
	*sim.Journal
	stored  inbox.Store  // what the relay has stored, without its failures
	calling chan *device // receives each device that begins a call; see causeFaults

	mu            sync.Mutex
	clock         moment
	rosterAddress inbox.Address
	rosterSeq     uint64
	rosters       []*era
	calls         []*call
	links         []*link
	listeners     []*listener
	arrivals      []arrival
	calm          moment            // when all was at rest after the faults
	retained      map[string]string // what a new subscriber gets at the end, by topic
}

// A moment numbers the events in their order.
type moment int

const never moment = math.MaxInt

// A period is the time between two moments. While it lasts, ended has the value never.
type period struct{ began, ended moment }

func (p period) overlaps(other period) bool { return p.began < other.ended && other.began < p.ended }

// An era is the period in which the relay had one particular roster.
type era struct {
	period
	*roster.Roster
}

type verb string

const (
	adds      verb = "adds"
	removes   verb = "removes"
	rekeys    verb = "starts many epochs"
	leaves    verb = "leaves"
	promotes  verb = "sets the admins"
	invites   verb = "makes a link"
	revokes   verb = "revokes"
	asks      verb = "asks to join by"
	waits     verb = "waits to join by"
	posts     verb = "posts"
	publishes verb = "publishes"
)

// A call is a call of the public API. For a post or publication that is queued, it lasts until the result is known.
type call struct {
	period
	run  *run
	verb verb
	text string // says what it is about; for a post or publication, its unique content
	err  error

	person  *person   // the person who is added or removed, leaves, or asks to join
	admins  []*person // the new admins, for the verb promotes
	epoch   uint32    // the caller's epoch when the call began
	link    *link
	after   *call  // a post or publication that was queued just before it; may be nil
	place   string // the topic or room
	retains bool
	members []*person // for a message to the group's room, whom its sender believed to be members
}

func (c *call) String() string {
	return fmt.Sprintf("#%d %s %s %s", c.began, c.run.name, c.verb, c.text)
}

// A link is an invitation link that somebody has made and passed on.
type link struct {
	*client.Link
	made *call
}

// A reading is an entry that a device has read.
type reading struct {
	at   moment
	text string
	gap  bool
}

// An arrival is a moment at which a person's "leave" signal had reached another person's device, or was in that person's inbox.
type arrival struct {
	at       moment
	from, to crypto.PublicKey
}

// A listener is a subscription or a room of one run.
type listener struct {
	period // from its confirmation
	run    *run
	name   string
	places []string
	heard  []hearing
}

// A hearing is a publication or a gap that a listener has got.
type hearing struct {
	at    moment
	place string
	text  string
	gap   bool
}

// now requires mu.
func (r *record) now() moment {
	r.noteRoster()
	r.clock++
	return r.clock
}

func (r *record) watchRosters(group logs.Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := group.Roster()
	r.rosterAddress = inbox.Address{Realm: relay.RealmLog, Name: string(id[:])}
	r.noteRoster()
}

// noteRoster starts an era if the relay has stored another roster. It requires mu.
func (r *record) noteRoster() {
	if r.rosterAddress.Name == "" {
		return
	}
	for e, err := range r.stored.Entries(context.Background(), r.rosterAddress, r.rosterSeq+1) {
		if err != nil {
			panic(err)
		}
		r.rosterSeq = e.Seq
		f, _ := frame.DecodeBrep(e.Data)
		next, err := roster.Parse(f.Payload[1:])
		if err != nil {
			panic(err)
		}
		r.noteWaitingLeaves(next.Signer)
		r.clock++
		if len(r.rosters) > 0 {
			r.lastEra().ended = r.clock
		}
		r.rosters = append(r.rosters, &era{period{r.clock, never}, next})
		r.Note("#%d %s", r.clock, describe(next))
	}
}

// noteWaitingLeaves looks for "leave" signals in an inbox. It requires mu.
func (r *record) noteWaitingLeaves(to crypto.PublicKey) {
	for e, err := range r.stored.Entries(context.Background(), inbox.Address{Realm: relay.RealmBrep, Name: string(to[:])}, 0) {
		if err != nil {
			panic(err)
		}
		r.noteLeave(e.Data, to)
	}
}

// noteLeave records a frame if it is a "leave" signal. It requires mu.
func (r *record) noteLeave(encoded []byte, to crypto.PublicKey) {
	prefix, _ := roster.Signal{Kind: roster.Leave}.Encode()
	if f, err := frame.DecodeBrep(encoded); err == nil && f.Type == frame.TypeSealed && bytes.HasPrefix(f.ID[:], prefix) {
		r.clock++
		r.arrivals = append(r.arrivals, arrival{r.clock, f.Sender, to})
		r.Trace("#%d the leave of %x has reached %x", r.clock, f.Sender[:4], to[:4])
	}
}

func describe(r *roster.Roster) string {
	text := fmt.Sprintf("ROSTER of epoch %d by %x:", r.Epoch%1000, r.Signer[:4])
	for _, m := range r.Members {
		text += fmt.Sprintf(" %x since %d", m.Key[:4], m.Since%1000)
		if r.IsAdmin(m.Key) {
			text += " (admin)"
		}
	}
	return text
}

func (r *record) lastEra() *era { return r.rosters[len(r.rosters)-1] }

// A tap looks for a new roster whenever the relay has sent something, so that none is missed. It also notes arrivals.
type tap struct {
	transport.Conn
	record *record
	reader crypto.PublicKey
}

func (c tap) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	c.record.mu.Lock()
	defer c.record.mu.Unlock()
	c.record.noteRoster()
	c.record.noteLeave(message, c.reader)
	return kind, message, err
}

// begin records the start of a call. A post or publication is given its text.
func (r *run) begin(c *call) *call {
	w := r.world
	c.run = r
	c.epoch, _ = r.group.Epoch()
	w.mu.Lock()
	defer w.mu.Unlock()
	c.period = period{w.now(), never}
	if c.verb == posts || c.verb == publishes {
		c.text = fmt.Sprint(r.name, "-", c.began)
		w.Trace("%v %s", c, c.place)
	} else {
		w.Note("%v", c)
	}
	w.calls = append(w.calls, c)
	select {
	case w.calling <- r.device:
	default:
	}
	return c
}

// end records the result of a call.
func (c *call) end(err error) {
	w := c.run.world
	w.mu.Lock()
	defer w.mu.Unlock()
	c.ended = w.now()
	c.err = err
	if c.run.hasCrashed() {
		c.err = sim.ErrCrashed
	}
	if c.verb == posts || c.verb == publishes {
		w.Trace("#%d ends %v: %v", c.ended, c, c.err)
	} else {
		w.Note("#%d ends %v: %v", c.ended, c, c.err)
	}
}

func (c *call) succeeded() bool { return c.ended != never && c.err == nil }

// callsOf returns the calls with one of the verbs. It requires mu.
func (r *record) callsOf(verbs ...verb) (found []*call) {
	for _, c := range r.calls {
		if slices.Contains(verbs, c.verb) {
			found = append(found, c)
		}
	}
	return found
}
