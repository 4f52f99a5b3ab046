package files

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

var errReply = errors.New("files: the relay's reply is malformed")

// A conn makes the requests of spec files.md on one connection. It is safe for concurrent use. The contexts
// that its methods are given must end with the connection.
type conn struct {
	relay    *exchange.Conn
	handlers sync.Map // handlers maps a frame's ID to a func(fileframe.Reply).

	up, down *sharedWindow

	// The turns to wait for a place among the SEGMENTs and READs, to send DATA, and for other requests.
	segmentTurn, readTurn, dataTurn, others semaphore
}

func connOf(relay *exchange.Conn) *conn {
	return relay.Files(func() exchange.FileReceiver {
		return &conn{
			relay: relay, up: newSharedWindow(), down: newSharedWindow(),
			segmentTurn: make(semaphore, 1), readTurn: make(semaphore, 1), dataTurn: make(semaphore, 1), others: make(semaphore, 8),
		}
	}).(*conn)
}

// Receive implements exchange.FileReceiver.
func (c *conn) Receive(f *frame.Brep) {
	handler, ok := c.handlers.Load(f.ID)
	if !ok {
		return
	}
	reply, err := fileframe.DecodeReply(f.Payload)
	if err != nil {
		reply = fileframe.Reply{Last: true, Code: frame.CodeUnsupportedVersion, Reason: "the relay's reply is malformed"}
	}
	if reply.Last {
		c.handlers.Delete(f.ID)
	}
	handler.(func(fileframe.Reply))(reply)
}

// A call is a request in progress.
type call struct {
	id     [16]byte
	ctx    context.Context // ends with the last reply, whose refusal is then its cause
	end    context.CancelCauseFunc
	result []byte // set before ctx ends with errAnswered
}

var errAnswered = errors.New("files: the relay has confirmed a segment too early")

// start sends a request. progress gets its replies other than the last. The caller must call forget.
func (c *conn) start(ctx context.Context, r *fileframe.Request, progress func()) *call {
	k := new(call)
	rand.Read(k.id[:])
	k.ctx, k.end = context.WithCancelCause(ctx)
	c.handlers.Store(k.id, func(reply fileframe.Reply) {
		switch {
		case reply.Code == frame.CodeNotFound:
			k.end(fmt.Errorf("%w: %q", ErrNotFound, reply.Reason))
		case reply.Code != 0:
			k.end(&client.RefusedError{Code: reply.Code, Reason: reply.Reason})
		case reply.Last:
			k.result = bytes.Clone(reply.Result)
			k.end(errAnswered)
		case progress != nil:
			progress()
		}
	})
	c.send(k, r.Append(nil))
	return k
}

// send sends a frame of a call. If that fails, the call ends.
func (c *conn) send(k *call, payload []byte) {
	if c.relay.Write(k.ctx, &frame.Brep{Type: frame.TypeFile, ID: k.id, Payload: payload}) != nil {
		k.end(exchange.ErrDisconnected)
	}
}

func (c *conn) forget(k *call) {
	c.handlers.Delete(k.id)
	k.end(nil)
}

func (k *call) wait() ([]byte, error) {
	<-k.ctx.Done()
	if err := context.Cause(k.ctx); err != errAnswered {
		return nil, err
	}
	return k.result, nil
}

// ask makes a CREATE, FINISH or ERASE.
func (c *conn) ask(ctx context.Context, r *fileframe.Request) (result []byte, err error) {
	err = c.others.do(ctx, func() error {
		k := c.start(ctx, r, nil)
		defer c.forget(k)
		result, err = k.wait()
		return err
	})
	return result, err
}

// read sends a READ as soon as the window allows. It calls sent after sending, and then waits for the reply.
func (c *conn) read(ctx context.Context, r *fileframe.Request, sent func()) ([]byte, error) {
	err := c.readTurn.do(ctx, func() error {
		return c.down.await(ctx, func(w *window) bool {
			if w.inFlight >= w.size || w.requests >= maxReads {
				return false
			}
			w.inFlight, w.requests = w.inFlight+r.Length, w.requests+1
			return true
		})
	})
	if err != nil {
		return nil, err
	}
	start := time.Now()
	k := c.start(ctx, r, nil)
	defer c.forget(k)
	sent()
	result, err := k.wait()
	c.down.update(func(w *window) {
		if w.requests--; err == nil {
			w.answered(r.Length, time.Since(start))
		} else {
			w.inFlight -= r.Length
		}
	})
	return result, err
}

// A piece is a DATA frame that has no reply yet.
type piece struct {
	size int
	sent time.Time
}

// store makes a SEGMENT, and sends its data as the window allows.
func (c *conn) store(ctx context.Context, r *fileframe.Request, data []byte) error {
	err := c.segmentTurn.do(ctx, func() error {
		return c.up.await(ctx, func(w *window) bool {
			if w.requests >= w.segments() {
				return false
			}
			w.requests++
			return true
		})
	})
	if err != nil {
		return err
	}
	var pieces []piece // guarded by c.up, like admitted
	var admitted bool
	k := c.start(ctx, r, func() {
		c.up.update(func(w *window) {
			if admitted = true; len(pieces) > 0 {
				w.answered(pieces[0].size, time.Since(pieces[0].sent))
				pieces = pieces[1:]
			}
		})
	})
	defer c.forget(k)
	defer c.up.update(func(w *window) {
		for _, p := range pieces { // these get no replies, from which the window could learn that it is too large
			w.inFlight, w.size = w.inFlight-p.size, minWindow
		}
		w.requests, pieces = w.requests-1, nil
	})
	if err = c.up.await(k.ctx, func(*window) bool { return admitted }); err == nil {
		err = c.dataTurn.do(k.ctx, func() error { return c.sendData(k, data, &pieces) })
	}
	if err == nil {
		_, err = k.wait()
	} else if ctx.Err() != nil {
		c.abandon(k)
	}
	return err
}

func (c *conn) sendData(k *call, data []byte, pieces *[]piece) error {
	var payload []byte
	for len(data) > 0 {
		var n int
		err := c.up.await(k.ctx, func(w *window) bool {
			if w.inFlight >= w.size {
				return false
			}
			n = max(min(len(data), w.dataBytes(), c.relay.MaxPayload-1), 1)
			w.inFlight, *pieces = w.inFlight+n, append(*pieces, piece{n, time.Now()})
			return true
		})
		if err != nil {
			return err
		}
		payload = (&fileframe.Request{Op: fileframe.Data, Data: data[:n]}).Append(payload[:0])
		c.send(k, payload)
		data = data[n:]
		if len(data) > 0 && k.ctx.Err() != nil {
			return context.Cause(k.ctx)
		}
	}
	return nil
}

// abandon lets the relay free the memory of a SEGMENT, which it would otherwise keep for a minute.
func (c *conn) abandon(k *call) {
	ctx, cancel := context.WithTimeout(c.relay.Context, time.Second)
	defer cancel()
	empty := &fileframe.Request{Op: fileframe.Data}
	_ = c.relay.Write(ctx, &frame.Brep{Type: frame.TypeFile, ID: k.id, Payload: empty.Append(nil)})
}
