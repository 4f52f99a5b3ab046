// Package filesession answers the frames of spec files.md. Each request runs on its own goroutine, so that
// neither a slow store nor a wait for memory delays the session's other frames.
package filesession

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logsource"
)

const (
	maxRequests  = 32      // of one session at a time
	requestCost  = 8 << 10 // the memory of a request's goroutine
	storeTimeout = 30 * time.Second
)

// The READs of one session that use the store at a time have up to maxLoadBytes, and each counts as at least a
// sixteenth of that. A client's whole window fits, since it would take a queue here for congestion.
const (
	maxLoadBytes = 4 * fileframe.SegmentSize
	minLoadCost  = maxLoadBytes / 16
)

var (
	errMalformed = &relay.Refusal{Code: relay.CodeMalformed, Reason: "malformed file frame"}
	errToken     = &relay.Refusal{Code: relay.CodeDenied, Reason: `the token does not allow this use of files; it needs "read" or "write" in the list "files"`}
	errBusy      = &relay.Refusal{Code: relay.CodeOverloaded, Reason: "too many requests for files are in progress"}
	errDiskFull  = &relay.Refusal{Code: relay.CodeStorageFull, Reason: "the relay's disk is full; its operator has to free some space"}
	errStore     = &relay.Refusal{Code: relay.CodeInternal, Reason: "the relay cannot access its file store; try again later"}
)

// A Session answers the file frames of one connection. Its requests end with the connection.
type Session struct {
	server *host.Server
	files  *host.Files
	conn   host.Conn
	relay  crypto.PublicKey
	peer   filestore.Uploader
	loads  *budget.Pool // only a semaphore; the memory is held in files.Downloads
	ahead  *readAhead

	slowAbove atomic.Int64 // the length from which segments are expected to be slow, or zero

	mu       sync.Mutex
	requests map[[16]byte]*request
}

// A request is a frame that has no last reply yet.
type request struct {
	fileframe.Request
	id      [16]byte // the frame's
	file    fileframe.ID
	memory  budget.Hold // for the request itself
	segment *segment    // only for a SEGMENT
}

// New returns the session of a port, given the relay's identity and the peer's key.
func New(port *relay.Port, identity *crypto.Identity, key crypto.PublicKey) *Session {
	server, conn := host.Of(port)
	s := &Session{
		server: server, files: server.Files, conn: conn, relay: identity.Public(), peer: filestore.Uploader{Key: key},
		loads: budget.New(maxLoadBytes, nil).NewPool(budget.PoolOptions{Limit: maxLoadBytes}),
		ahead: newReadAhead(server, conn), requests: make(map[[16]byte]*request),
	}
	if server.LimitSources && conn.Source().IsValid() {
		s.peer.Source = filestore.Source(logsource.Of(identity, conn.Source()))
	}
	return s
}

// Receive handles a frame, which it does not retain. Its calls must not overlap.
func (s *Session) Receive(f *frame.Brep) {
	decoded, err := fileframe.DecodeRequest(f.Payload)
	if err != nil {
		s.refuse(f.ID, errMalformed)
		return
	}
	if decoded.Op == fileframe.Data {
		s.receiveData(f.ID, decoded.Data)
		return
	}
	r := &request{Request: decoded, id: f.ID, file: decoded.File}
	if r.Op != fileframe.Read {
		r.file = fileref.IDOf(r.File)
	}
	if r.Op == fileframe.Segment {
		r.segment = newSegment()
	}
	if err = s.authorize(r); err == nil {
		err = s.begin(r)
	}
	if err != nil {
		s.refuse(r.id, err)
		return
	}
	s.server.Tasks.Go(func() { s.serve(r) })
}

// authorize consults the token and the policy.
func (s *Session) authorize(r *request) error {
	read, write := s.conn.FilePermissions()
	address := relay.Address{Realm: relay.RealmFile, Name: string(r.file[:])}
	switch {
	case r.Op == fileframe.Read && read:
		return s.conn.AskToRead(address)
	case r.Op == fileframe.Read || !write:
		return errToken
	case r.Op == fileframe.Segment:
		return nil
	}
	return s.conn.AskToWrite(address, int(min(r.Size, math.MaxInt)))
}

// begin registers a request, if there is room for it.
func (s *Session) begin(r *request) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests[r.id] != nil {
		return errMalformed
	}
	if len(s.requests) >= maxRequests {
		return errBusy
	}
	if r.memory, err = s.files.Requests.TryHold(s.conn.Source(), nil, requestCost); err != nil {
		s.conn.Limited("TransitBytes")
		return errBusy
	}
	s.requests[r.id] = r
	return nil
}

// end is called before the last reply, so that the peer can send its next request at once.
func (s *Session) end(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.requests, r.id)
	r.memory.Release()
}

func (s *Session) serve(r *request) {
	var result []byte
	var err error
	switch r.Op {
	case fileframe.Create:
		err = s.call(func(ctx context.Context) error { return s.files.Create(ctx, r.file, s.peer, r.Size) })
	case fileframe.Segment:
		err = s.store(r)
	case fileframe.Finish, fileframe.FinishLink:
		err = s.call(func(ctx context.Context) error {
			expires, err := s.files.Finish(ctx, r.file, s.peer, r.Size, r.TTL, r.Op == fileframe.FinishLink)
			result = binary.BigEndian.AppendUint64(nil, uint64(expires))
			return err
		})
	case fileframe.Erase:
		err = s.call(func(ctx context.Context) error {
			_, _, err := s.files.Erase(ctx, r.file)
			return err
		})
	case fileframe.Read:
		if err = s.read(r); err == nil {
			return
		}
	}
	if s.end(r); err != nil {
		s.refuse(r.id, err)
	} else {
		s.answer(r.id, fileframe.Reply{Last: true, Result: result})
	}
}

// call limits the time that f may use the stores, and converts its error into a refusal.
func (s *Session) call(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(s.conn.Context(), storeTimeout)
	defer cancel()
	err := f(ctx)
	refusal, isRefusal := errors.AsType[*relay.Refusal](err)
	switch {
	case err == nil || s.conn.Context().Err() != nil:
		return err
	case errors.Is(err, blob.ErrFull) || errors.Is(err, inbox.ErrStorageFull):
		refusal = errDiskFull
	case !isRefusal:
		s.files.Failed(err)
		return errStore
	}
	if limit := limits[refusal.Code]; limit != "" {
		s.conn.Limited(limit)
	}
	return refusal
}

var limits = map[relay.Code]string{
	relay.CodeTooLarge: "FileBytes", relay.CodeStorageFull: "FileStoreBytes", relay.CodeQuota: "FileSourceSpace",
}

// hold waits for memory. Transfers take turns all the time, so only a long wait is reported to the operator.
func (s *Session) hold(ctx context.Context, pool *budget.Pool, size int) (budget.Hold, error) {
	defer time.AfterFunc(5*time.Second, func() { s.conn.Limited("TransitBytes") }).Stop()
	return pool.Hold(ctx, s.conn.Source(), nil, size)
}

// read answers a READ, unless it returns an error.
func (s *Session) read(r *request) error {
	ctx := s.conn.Context()
	turn, err := s.loads.Hold(ctx, s.conn.Source(), nil, max(r.Length, minLoadCost))
	if err != nil {
		return err
	}
	defer turn.Release()
	if !s.conn.WaitForRoom() {
		return ctx.Err()
	}
	hold, err := s.hold(ctx, s.files.Downloads, r.Length)
	if err != nil {
		return err
	}
	body := make([]byte, r.Length)
	if err := s.call(func(ctx context.Context) error { return s.ahead.read(ctx, r.file, r.Offset, body) }); err != nil {
		hold.Release()
		return err
	}
	s.end(r)
	const lengthOffset = frame.BrepIDOffset - 4
	prefix := s.encode(r.id, fileframe.Reply{Last: true})
	binary.BigEndian.PutUint32(prefix[lengthOffset:], uint32(len(prefix)-frame.BrepHeaderSize+len(body)))
	s.conn.SendHeldPage(prefix, body, hold, nil)
	return nil
}

func (s *Session) refuse(id [16]byte, err error) {
	if s.conn.Context().Err() != nil {
		return // the peer will repeat the request, but would take a refusal as final
	}
	r := relay.AsRefusal(err)
	reply := fileframe.Reply{Last: true, Code: frame.Code(r.Code), Reason: r.Sentence()}
	if r.Code == relay.CodeNone { // a policy's mistake, which must not look like a success
		reply.Code = frame.CodeDenied
	}
	s.answer(id, reply)
}

func (s *Session) answer(id [16]byte, reply fileframe.Reply) {
	s.conn.Answer(s.encode(id, reply), nil)
}

func (s *Session) encode(id [16]byte, reply fileframe.Reply) []byte {
	f := frame.Brep{Type: frame.TypeFileReply, ID: id, Sender: s.relay, Payload: reply.Append(nil)}
	return f.Append(nil)
}
