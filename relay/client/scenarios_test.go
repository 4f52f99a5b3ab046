package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// TestScenarios runs the scenarios that the TypeScript SDK is tested with too. In each, a scripted relay delivers sealed
// letters of one sender to a worker with a Store. The worker's handler waits until a step gives it a result. The steps are:
//
//	deliver NAME         the relay delivers the letter, with the same bytes each time
//	reseal NAME          it delivers a letter with the same ID, sealed anew and without a deadline
//	done, retry, later,  the handler returns nil, RetryAfter(5 s), ErrLater,
//	discard, error       ErrDiscarded or another error, after which Handle is called again
//	wait                 5 s pass
//	reconnect            the connection is cut, and the worker logs in again
//	restart              a new Client takes over the Store
//	lose role, get role  the relay tells a standby session its role
//
// The deadline of the letter "old" has passed, and that of "urgent" is 2 s after its first delivery. An outage is a letter that
// comes again on the connection that has skipped it. A step lists all that it causes, in any order:
//
//	handle NAME N        the handler is called, with Attempt N
//	ack NAME             an ACK with a signature
//	unsigned NAME        an ACK without one
//	skip NAME            a SKIP
//	notice NAME REASON   a notice to the sender, unless it has the ID of an earlier one, which a relay may take for a duplicate
//
// If a step has the field "sdk", the SDK causes that instead, and "because" names one of the file's "differences".
func TestScenarios(t *testing.T) {
	data, err := os.ReadFile("testdata/scenarios.json")
	require.NoError(t, err)
	var file struct {
		Scenarios []struct {
			Rule    string
			Standby bool
			Steps   []struct {
				Do   string
				Want []string
			}
		}
	}
	require.NoError(t, json.Unmarshal(data, &file))
	require.NotEmpty(t, file.Scenarios)
	for _, scenario := range file.Scenarios {
		t.Run(scenario.Rule, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, scenario.Standby)
				defer s.stop()
				for i, step := range scenario.Steps {
					s.do(step.Do)
					require.ElementsMatch(t, step.Want, s.takeEvents(), "step %d, %s", i+1, step.Do)
				}
			})
		})
	}
}

const sceneRetryDelay = 5 * time.Second

var (
	errSceneHandler = errors.New("the handler has failed")

	sceneResults = map[string]error{
		"done":    nil,
		"retry":   client.RetryAfter(sceneRetryDelay),
		"later":   client.ErrLater,
		"discard": client.ErrDiscarded,
		"error":   errSceneHandler,
	}
	sceneDeadlines = map[string]time.Duration{"old": -time.Minute, "urgent": 2 * time.Second}
	sceneReasons   = map[byte]string{2: "discarded", 3: "late"}
)

// A scene is a worker and its scripted relay.
type scene struct {
	t       *testing.T
	cfg     client.Config
	sender  *crypto.Identity
	worker  *client.Client
	cancel  context.CancelFunc // ends the worker's handler
	results chan error
	letters map[string]*frame.Brep

	mu      sync.Mutex
	conn    transport.Conn // the relay's end of the latest connection
	events  []string
	notices map[[16]byte]bool
}

func newScene(t *testing.T, standby bool) *scene {
	s := &scene{
		t:       t,
		sender:  testenv.NumberedIdentity(2),
		results: make(chan error),
		letters: make(map[string]*frame.Brep),
		notices: make(map[[16]byte]bool),
	}
	s.cfg = client.Config{
		Identity:   testenv.NumberedIdentity(1),
		Dial:       s.dial,
		Store:      inbox.NewMemoryState(nil),
		Standby:    standby,
		BackoffMin: time.Millisecond,
		BackoffMax: 5 * time.Millisecond,
		Logger:     slog.New(slog.DiscardHandler),
	}
	s.start()
	return s
}

func (s *scene) start() {
	worker, err := client.New(s.t.Context(), new(s.cfg))
	require.NoError(s.t, err)
	ctx, cancel := context.WithCancel(s.t.Context())
	go func() {
		// The handler continues after the client has lost the primary role, like a handler that ignores its context.
		handle := func(_ context.Context, l *client.Letter) error { return s.handle(ctx, l) }
		for errors.Is(worker.Handle(ctx, handle), errSceneHandler) {
		}
	}()
	s.worker = worker
	s.cancel = cancel
}

func (s *scene) stop() {
	s.cancel()
	assert.NoError(s.t, s.worker.Close())
}

func (s *scene) handle(ctx context.Context, l *client.Letter) error {
	s.record("handle %s %d", l.Text(), l.Attempt)
	select {
	case err := <-s.results:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// do performs a step, and lets the worker do all that follows from it.
func (s *scene) do(step string) {
	s.mu.Lock()
	conn := s.conn
	s.mu.Unlock()
	switch verb, name, _ := strings.Cut(step, " "); verb {
	case "deliver":
		if s.letters[name] == nil {
			s.letters[name] = s.seal(name, sceneDeadlines[name])
		}
		writeFrame(conn, s.letters[name])
	case "reseal":
		writeFrame(conn, s.seal(name, 0))
	case "wait":
		time.Sleep(sceneRetryDelay)
	case "reconnect":
		_ = conn.Close(0, "")
	case "restart":
		s.stop()
		s.start()
	case "lose", "get":
		writeResponse(conn, role.Notice(verb == "get"))
	default:
		require.Contains(s.t, sceneResults, step)
		select {
		case s.results <- sceneResults[step]:
		default:
			s.t.Fatalf("%s: no handler is running", step)
		}
	}
	time.Sleep(50 * time.Millisecond)
	synctest.Wait()
}

// seal returns a letter whose text and ID are its name. It has a deadline unless lifetime is zero.
func (s *scene) seal(name string, lifetime time.Duration) *frame.Brep {
	content := crypto.Content{Type: crypto.Text, Data: []byte(name)}
	if lifetime != 0 { // spec native.md, "Content types"
		data := binary.BigEndian.AppendUint64([]byte{1}, uint64(time.Now().Add(lifetime).UnixMilli()))
		data = append(data, byte(crypto.Text))
		content = crypto.Content{Type: 10, Data: append(data, name...)}
	}
	f := &frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagReceipt, Sender: s.sender.Public()}
	copy(f.ID[:], name)
	copy(f.ID[12:], "seal")
	key, err := s.cfg.Identity.Public().SealKey()
	require.NoError(s.t, err)
	f.Payload, f.Signature, err = crypto.Seal(s.sender, key, f.ID, content)
	require.NoError(s.t, err)
	return f
}

func letterName(id []byte) []byte { return bytes.TrimRight(id[:12], "\x00") }

func (s *scene) record(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, fmt.Sprintf(format, args...))
}

func (s *scene) takeEvents() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := s.events
	s.events = nil
	return events
}

func (s *scene) dial(context.Context) (transport.Conn, error) {
	acceptor, err := handshake.NewAcceptor(&handshake.AcceptorConfig{
		Identity: testenv.NumberedIdentity(3), Features: handshake.FeatureDurable, AllowStandby: true,
	})
	if err != nil {
		return nil, err
	}
	near, far := pipe.New()
	s.mu.Lock()
	s.conn = far
	s.mu.Unlock()
	go func() {
		defer far.Close(0, "")
		writeFrame(far, acceptor.Challenge())
		for {
			_, data, err := far.Read()
			if err != nil {
				return
			}
			assert.NoError(s.t, s.serve(far, acceptor, bytes.Clone(data)))
		}
	}()
	return near, nil
}

// serve answers and records a frame of the worker.
func (s *scene) serve(conn transport.Conn, acceptor *handshake.Acceptor, data []byte) error {
	f, err := frame.DecodeBrep(data)
	if err != nil {
		return err
	}
	switch f.Type {
	case frame.TypeHandshake:
		confirmation, err := acceptor.Receive(&f)
		if err != nil {
			return err
		}
		writeFrame(conn, confirmation)
		if s.cfg.Standby {
			writeResponse(conn, role.Notice(true))
		}
	case frame.TypeRequest:
		return answerRequest(conn, f.Payload)
	case frame.TypeAck:
		return s.recordAcks(f.Payload)
	case frame.TypeSkip:
		s.record("skip %s", letterName(f.Payload[32:]))
	case frame.TypeSealed:
		receipt := frame.Receipt{ID: f.ID, Status: frame.ReceiptStored}
		writeFrame(conn, &frame.Brep{Type: frame.TypeReceipt, Payload: receipt.Append(nil)})
		return s.recordNotice(&f)
	}
	return nil
}

func (s *scene) recordAcks(payload []byte) error {
	for len(payload) > 0 {
		ack, rest, err := frame.DecodeAck(payload)
		if err != nil {
			return err
		}
		if ack.Signature == [64]byte{} {
			s.record("unsigned %s", letterName(ack.ID[:]))
		} else {
			s.record("ack %s", letterName(ack.ID[:]))
		}
		payload = rest
	}
	return nil
}

func (s *scene) recordNotice(f *frame.Brep) error {
	key, err := s.sender.OpenKey()
	if err != nil {
		return err
	}
	notice, err := crypto.OpenSealed(s.cfg.Identity.Public(), f.ID, &f.Signature, f.Payload, key)
	if err != nil {
		return err
	}
	s.mu.Lock()
	isDuplicate := s.notices[f.ID]
	s.notices[f.ID] = true
	s.mu.Unlock()
	if !isDuplicate {
		s.record("notice %s %s", letterName(notice.Data[1:]), sceneReasons[notice.Data[0]])
	}
	return nil
}

// answerRequest takes the worker's card, and knows no other verb.
func answerRequest(conn transport.Conn, payload []byte) error {
	var request struct {
		Verb   string `json:"t"`
		Number int64  `json:"req"`
	}
	if err := json.Unmarshal(payload, &request); err != nil {
		return err
	}
	if request.Verb == "put_card" {
		writeResponse(conn, frame.AppendResponse(nil, request.Number, frame.AppendDone(nil, request.Verb)))
	} else {
		writeResponse(conn, frame.AppendRefusal(nil, request.Number, frame.CodeUnknownVerb, ""))
	}
	return nil
}

func writeResponse(conn transport.Conn, payload []byte) {
	writeFrame(conn, &frame.Brep{Type: frame.TypeResponse, Payload: payload})
}

// writeFrame ignores errors, since a step may have cut the connection.
func writeFrame(conn transport.Conn, f *frame.Brep) {
	_, _ = conn.Write(transport.Binary, [][]byte{f.Append(nil)})
}
