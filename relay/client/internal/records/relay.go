package records

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// requestNumberSize bounds what a session adds to the body of a request.
const requestNumberSize = 32

var (
	// ErrUnsupported means that the relay offers the session no records.
	ErrUnsupported = errors.New("client: the relay offers no records to this session; they need a full login with handshake v2")

	// ErrFull is wrapped by every *FullError.
	ErrFull = errors.New("client: there is no room for the record")

	errConflict = errors.New("client: other devices keep changing the record; try again")
)

// A FullError means that a record was not written for lack of room.
type FullError struct {
	Capacity int // how much data fits into the room that the record has already; zero if it has none
	Cause    error
}

func (e *FullError) Error() string   { return fmt.Sprintf("%v: %v", ErrFull, e.Cause) }
func (e *FullError) Unwrap() []error { return []error{ErrFull, e.Cause} }

// A slot is what the client knows of a record at the relay.
type slot struct {
	version recordwire.Version
	size    int   // sealed
	err     error // errFormat, if the record must be left alone
}

// connection waits for a connection, and checks that its relay keeps records.
func (t *Table) connection(ctx context.Context) (*exchange.Conn, error) {
	conn, err := t.cfg.Connections.Await(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(conn.Features, recordwire.Feature) {
		return nil, ErrUnsupported
	}
	return conn, nil
}

func (t *Table) ask(ctx context.Context, body []byte) (*recordwire.Message, error) {
	response, err := t.cfg.Requests.Do(ctx, body)
	if err != nil {
		return nil, err
	}
	answer, err := recordwire.Decode(response.Payload)
	if err != nil {
		return nil, fmt.Errorf("client: the relay's answer about records is malformed: %w", err)
	}
	return answer, nil
}

// put makes r the relay's version of its record, or removes the record if r has only an id. It fails with errConflict
// if t.slots is out of date. The caller holds the turn.
func (t *Table) put(ctx context.Context, r *record) error {
	old := t.slots[r.id]
	request := recordwire.Message{Type: recordwire.PutVerb, ID: r.id, Replaces: old.version, Version: r.version, Data: r.sealed}
	body := request.Encode()
	conn, err := t.connection(ctx)
	if err != nil {
		return err
	}
	if len(body)+requestNumberSize > conn.MaxPayload { // the relay would close the connection
		cause := fmt.Errorf("the relay accepts requests of up to %d bytes", conn.MaxPayload)
		return &FullError{Capacity: capacity(r.name, old.size), Cause: cause}
	}
	answer, err := t.ask(ctx, body)
	switch code := t.cfg.RefusalCode(err); {
	case code == frame.CodeQuota || code == frame.CodeStorageFull:
		return &FullError{Capacity: capacity(r.name, old.size), Cause: err}
	case err != nil:
		if ctx.Err() != nil {
			t.Notice() // the write may have happened, and the relay does not tell the writer
		}
		return err
	case answer.Conflict:
		return errConflict
	case r.sealed == nil:
		delete(t.slots, r.id)
	default:
		t.slots[r.id] = slot{version: r.version, size: len(r.sealed)}
	}
	return nil
}

// CheckSupport waits for a connection, and returns ErrUnsupported if its relay keeps no records.
func (t *Table) CheckSupport(ctx context.Context) error {
	_, err := t.connection(ctx)
	return err
}
