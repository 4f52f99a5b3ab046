// Package history gives a [client.Group] named, append-only logs, which the relay keeps and cannot read.
// A member that was offline resumes from a [Cursor]. A newcomer reads all that is retained, or opens a chat
// at its end with [Log.Latest].
//
// A feed, such as a chat, drops its oldest entries when it is full. A document, such as a CRDT, refuses
// appends instead, and is shortened by snapshots. The relay keeps either for a limited time, so it must
// not have the only copy of a document. The formats are in docs/spec/logs.md.
package history

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

var (
	// ErrUnsupported means that the relay keeps no logs. Test for it with [errors.Is]; the error has the relay's reason.
	ErrUnsupported = exchange.ErrUnsupported

	// ErrFull means that a document has no room until a member makes a snapshot.
	ErrFull = errors.New("history: the document is full; make a snapshot with Log.Snapshot")
)

// Options configures a log. All members must use the same, because a feed and a document of the same
// name are different logs.
type Options struct {
	Document bool // a document instead of a feed
}

// A Log is a handle for one of a group's logs. It needs no closing, and is safe for concurrent use.
// Its methods wait while the client is offline. A refusal by the relay is a [*client.RefusedError].
//
// In a read-only group, a reader's Append, Delete and Snapshot, and the Wait of its Post, fail with [client.ErrReadOnly].
// The relay's roster decides that, so these also wait for a connection. A refused entry is not sent again.
type Log struct {
	sharedID
	entryOpener

	id     logs.ID
	name   string
	group  *client.Group
	parts  *extension.Parts
	writer *writer
	limits readLimits

	checked    atomic.Bool // see checkAccess
	foundEmpty atomic.Bool // no entry has been seen since that found the log empty
}

// Open returns the group's log with the given name, which has 1 to 255 bytes of UTF-8. o may be nil.
//
// The first Open in a group gives the relay the list of members. Only the owner's client can do that, so
// a member that is first waits until the owner has been online. After that, Open also works offline.
//
// Open joins a group that lists the client. It waits to be added until the deadline of ctx, or for 10 s if
// there is none.
//
// Open succeeds at a relay from which the group has moved, and [client.Group.Err] then says where it is.
//
// A client's calls for the same log share one queue of entries, so a service may call Open for each request.
func Open(ctx context.Context, group *client.Group, name string, o *Options) (*Log, error) {
	kind := logs.KindFeed
	if o != nil && o.Document {
		kind = logs.KindDocument
	}
	l, err := newLog(group, name, kind)
	if err != nil {
		return nil, err
	}

	if !l.parts.IsOffline() || !l.parts.Rosters.IsHosted(group.Owner(), group.ID()) {
		err := l.parts.Connections.Retry(ctx, func(conn *exchange.Conn) error {
			if err := l.parts.Rosters.Host(ctx, conn, group.Owner(), group.ID()); err != nil {
				return err
			}
			return l.checkAccess(ctx, conn)
		})
		if err != nil {
			return nil, err
		}
	}
	return openLogsOf(l.parts).share(l), nil
}

// newLog returns a Log that has no writer yet; see openLogs.share.
func newLog(group *client.Group, name string, kind logs.Kind) (*Log, error) {
	if len(name) < 1 || len(name) > 255 || !utf8.ValidString(name) {
		return nil, errors.New("history: the name of a log must be 1 to 255 bytes of UTF-8")
	}
	id := logID(roster.Address(group.Owner(), group.ID()), kind, name)
	l := &Log{id: id, name: name, group: group, parts: extension.PartsOf(group), limits: defaultLimits}
	l.sharedID = extension.HoldLog(id)
	l.entryOpener = extension.NewOpener(l.openPushed)
	return l, nil
}

func logID(address logs.Group, kind logs.Kind, name string) logs.ID {
	prefix := append(address[:], byte(kind))
	sum := sha256.Sum256(slices.Concat([]byte(label.Log), prefix, []byte(name)))
	return logs.ID(append(prefix, sum[:]...))
}

// checkAccess asks the relay once whether the log may be read, and whether it is empty.
func (l *Log) checkAccess(ctx context.Context, conn *exchange.Conn) error {
	if l.checked.Load() {
		return nil
	}
	reply, err := conn.Call(ctx, newFrame(frame.TypeRead, (&logs.Read{Log: l.id, Mode: logs.Check}).Append(nil)))
	if err != nil {
		return err
	}
	if err := l.checkMove(ctx, conn, reply); err != nil && !isMoved(err) { // the log can still be read
		return err
	}
	l.foundEmpty.Store(reply.Flags&logs.CaughtUp != 0)
	l.checked.Store(reply.Code == 0)
	if reply.Code == frame.CodeNotInRoom {
		_, err = l.view(ctx, conn, &reply.Roster)
		return unlistedError(reply, err)
	}
	return refusal(reply)
}

// Append adds one entry with the given items, and returns when the relay has stored it. Readers get a
// writer's entries in the order of the calls. The items may have a little under 4 MiB together; more is
// client.ErrTooLarge.
//
// If ctx is done first, the entry is withdrawn, unless it is already on its way. If the client or the program ends
// first, the entry waits in the client's Store, and the next Open of this log sends it. Either way, readers get it at
// most once. If Append fails but readers may still get the entry, the error matches [client.ErrOutcomeUnknown].
func (l *Log) Append(ctx context.Context, items ...[]byte) error {
	p, err := l.writer.post(ctx, items, nil, 0, true)
	if err != nil {
		return err
	}
	return l.writer.await(ctx, p)
}

// Post is like Append, but returns as soon as the entry is queued, also while the client is offline. It waits
// only while 256 entries or 8 MiB are unconfirmed. Afterwards ctx has no effect; Delete withdraws the entry.
// After a temporary failure of the relay it is sent again (see client.Config.RetryTimeout).
// A reader on another goroutine may get the entry before Post has returned.
func (l *Log) Post(ctx context.Context, items ...[]byte) (*Pending, error) {
	return l.post(ctx, items, 0)
}

// PostQuiet is like Post, but the relay sends no push notification for the entry.
func (l *Log) PostQuiet(ctx context.Context, items ...[]byte) (*Pending, error) {
	return l.post(ctx, items, flagQuiet)
}

func (l *Log) post(ctx context.Context, items [][]byte, flags byte) (*Pending, error) {
	p, err := l.writer.post(ctx, items, nil, flags, false)
	if err != nil {
		return nil, err
	}
	return &Pending{ID: p.id.String(), entry: p}, nil
}

// A Pending is an entry that Post has queued.
type Pending struct {
	ID    string // the Entry.ID that all readers will see
	entry *pending
}

// Wait returns nil when the relay has stored the entry, or else the error that Append would return, or the error of
// ctx. The entry stays queued when ctx is done, so the error then also matches [client.ErrOutcomeUnknown].
func (p *Pending) Wait(ctx context.Context) error { return p.entry.wait(ctx) }

// Snapshot replaces the entries of a document up to a cursor with state, which must have all that was read
// up to there, and nothing that is not in the log. It may have a little under 4 MiB. The relay refuses with
// frame.CodeNotFound if there is a later snapshot.
func (l *Log) Snapshot(ctx context.Context, at Cursor, state []byte) error {
	switch err := l.check(at); {
	case err != nil:
		return err
	case l.id.Kind() != logs.KindDocument:
		return errors.New("history: a feed has no snapshots; open the log with Options.Document")
	case at.anchor == logs.Anchor{}:
		return errors.New("history: a snapshot needs the cursor of an entry")
	}
	body := encodeSnapshot(time.Now(), at, state)
	_, err := l.call(ctx, func(v *extension.View) *frame.Brep {
		return seal(l.parts.Identity, v, frame.TypeSnapshot, logs.Header{Log: l.id, Anchor: at.anchor}, body)
	})
	return err
}

// Erase deletes the log's entries and snapshot at the relay. Only the group's owner may do that. Readers go on,
// and get an entry with Gap set.
//
// For a document, it then erases the two logs in which the SDK's Yjs provider keeps large updates. After an
// error, call it again to erase the rest.
func (l *Log) Erase(ctx context.Context) error {
	if l.group.Owner() != l.parts.Identity.Public() {
		return fmt.Errorf("history: only the owner may erase a log (%w)", client.ErrNotOwner)
	}
	ids := []logs.ID{l.id} // first, so that no entry is left that refers to erased parts
	if l.id.Kind() == logs.KindDocument {
		for _, suffix := range []string{"\xff\x00", "\xff\x01"} { // invalid UTF-8, so no other log has these names
			ids = append(ids, logID(l.id.Group(), logs.KindDocument, l.name+suffix))
		}
	}
	for _, id := range ids {
		if _, err := l.call(ctx, func(*extension.View) *frame.Brep { return newFrame(frame.TypeErase, id[:]) }); err != nil {
			return err
		}
	}
	l.writer.forgetLast()
	return nil
}

func (l *Log) check(c Cursor) error {
	if !c.isZero() && c.log != tagOf(l.id) {
		return errors.New("history: the cursor belongs to another log; keep one cursor for each")
	}
	return nil
}

// view returns the group's roster and keys. seen is the roster that a reply has named, or nil.
func (l *Log) view(ctx context.Context, conn *exchange.Conn, seen *[16]byte) (*extension.View, error) {
	return l.parts.Rosters.View(ctx, conn, l.group.Owner(), l.group.ID(), seen)
}

// writableView is view, but also fails while the roster awaits a repair.
func (l *Log) writableView(ctx context.Context, conn *exchange.Conn, seen *[16]byte) (*extension.View, error) {
	v, err := l.view(ctx, conn, seen)
	if err != nil {
		return nil, err
	}
	return v, v.Err
}

// call sends a frame, on one connection after another, until the relay replies. It builds a snapshot again if the relay
// has a later epoch.
func (l *Log) call(ctx context.Context, build func(*extension.View) *frame.Brep) (reply *logs.Reply, err error) {
	err = l.parts.Connections.Retry(ctx, func(conn *exchange.Conn) error {
		var refused *outdated
		for {
			v, err := l.sealingView(ctx, conn, nil, refused)
			if err != nil {
				return err
			}
			if l.isReader(v) {
				return l.readerError()
			}
			f := build(v)
			if f.Type == frame.TypeSnapshot {
				f.Flags |= logs.FlagCurrent
			}
			reply, err = conn.Call(ctx, f)
			if err != nil {
				return err
			}
			refused = outdatedBy(reply, v.Current.Epoch)
			if refused == nil {
				return refusal(reply)
			}
		}
	})
	return reply, err
}

// refusal returns the error of a reply, or nil.
func refusal(r *logs.Reply) error {
	refused := &client.RefusedError{Code: r.Code, Reason: r.Reason}
	switch r.Code {
	case 0:
		return nil
	case frame.CodeInboxFull:
		return fmt.Errorf("%w: %w", ErrFull, refused)
	}
	return refused
}

func newFrame(t frame.Type, payload []byte) *frame.Brep {
	f := &frame.Brep{Type: t, Payload: payload}
	rand.Read(f.ID[:])
	return f
}
