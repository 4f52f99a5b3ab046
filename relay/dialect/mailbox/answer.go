package mailbox

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox/internal/ecma"
)

// An answer is the body of a response that is written while it is made: so its
// memory is bounded, whatever is in a mailbox.
//
// It counts as handed over once the connection has taken it: the write and the
// flush of the last byte have returned no error, in time. net/http then holds none
// of it (but see unframed). What the kernel does with it later cannot be known here;
// that is what leases are for.
type answer struct {
	w       http.ResponseWriter
	flusher func() error  // nil if middleware prevents flushing
	timeout time.Duration // timeout applies to each chunk.
	until   time.Time     // until is the deadline of the whole answer. If it is zero, the answer lasts as long as chunks are taken.
	written int64         // bytes; they extend timeout and until
	buf     []byte
	begun   bool // something has been written
	err     error

	// unframed makes a body of unknown length end with the connection instead of being
	// chunked. net/http writes the last chunk only after the handler has returned. If the
	// relay died before that, the client would discard blobs that are already deleted.
	unframed bool
}

const answerChunk = 32 << 10

func (h *handler) newAnswer(w http.ResponseWriter, contentType string) *answer {
	w.Header().Set("Content-Type", contentType)
	return &answer{w: w, flusher: httpconn.Flusher(w), timeout: h.writeTimeout}
}

// checkFlushable refuses a request whose response must be flushed, if that is impossible.
func (h *handler) checkFlushable(w http.ResponseWriter) error {
	if httpconn.Flusher(w) != nil {
		return nil
	}
	h.logUnflushable.Do(func() {
		h.log.Error("mailbox: cannot serve streams or fetches without a lease, because HTTP middleware prevents flushing",
			"writer", fmt.Sprintf("%T", w), "remedy", httpconn.Remedy)
	})
	return refuse(http.StatusInternalServerError, "HTTP middleware on the relay prevents this request; fetch with a lease")
}

// blob appends a blob as JSON, writing as it grows. id is empty without a lease.
func (a *answer) blob(e *inbox.Entry, id string) {
	a.buf = append(a.buf, `{"blob":"`...)
	for rest := e.Data; len(rest) > 0 && a.err == nil; {
		part := ecma.Whole(rest, answerChunk)
		a.buf = ecma.AppendEscaped(a.buf, part)
		rest = rest[len(part):]
		if len(a.buf) >= answerChunk {
			a.write()
		}
	}
	a.buf = append(a.buf, `","sender":"`...)
	a.buf = hex.AppendEncode(a.buf, []byte(e.From.Name))
	a.buf = append(a.buf, `","timestamp":`...)
	a.buf = strconv.AppendInt(a.buf, e.Stored.UnixMilli(), 10)
	if id != "" {
		a.buf = append(a.buf, `,"id":"`...)
		a.buf = append(a.buf, id...)
		a.buf = append(a.buf, '"')
	}
	a.buf = append(a.buf, '}')
}

// write writes what has been appended.
func (a *answer) write() {
	if a.err != nil {
		return
	}
	if h := a.w.Header(); a.unframed && !a.begun && h.Get("Content-Length") == "" {
		h.Set("Transfer-Encoding", "identity") // net/http does not send this value
	}
	by := time.Now().Add(deadline.Stretch(a.timeout, a.written))
	if end := a.until.Add(extraTime(a.written)); !a.until.IsZero() && end.Before(by) {
		by = end
	}
	httpconn.SetWriteDeadline(a.w, by) // what cannot have any has another way to end
	a.written += int64(len(a.buf))
	_, a.err = a.w.Write(a.buf)
	a.buf, a.begun = a.buf[:0], true
}

// flush writes what there is through to the connection.
func (a *answer) flush() error {
	a.write()
	if a.err == nil && a.flusher != nil {
		a.err = a.flusher()
	}
	return a.err
}

// finish ends an answer. Only one that has been written in part already goes
// without its length.
func (a *answer) finish() error {
	if !a.begun {
		a.w.Header().Set("Content-Length", strconv.Itoa(len(a.buf)))
	}
	return a.flush()
}
