package logstore

import (
	"sync"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// answer sends a reply without entries. If f is not nil, the write is left to it.
func (s *Session) answer(id [16]byte, r *logs.Reply, f *sendq.Flusher) {
	s.encode(id, r, func(b []byte) { s.conn.Answer(b, f) })
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// encode passes a LOG_REPLY frame to send, which must not retain it.
func (s *Session) encode(id [16]byte, r *logs.Reply, send func([]byte)) {
	if r.Code != 0 && s.conn.Context().Err() != nil {
		return // the end of the connection may be the cause, and the peer must send its frame again
	}
	buf := buffers.Get().(*[]byte)
	payload := r.Append((*buf)[:0])
	f := frame.Brep{Type: frame.TypeLogReply, ID: id, Sender: s.relay, Payload: payload}
	*buf = f.Append(payload)
	send((*buf)[len(payload):])
	if cap(*buf) <= 4*pageBytes {
		buffers.Put(buf)
	}
}
