package history

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

var (
	errMalformed = errors.New("history: dropped a malformed entry")
	errSignature = errors.New("history: dropped an entry whose signature is wrong")
	errKey       = errors.New("history: dropped an entry that none of the group's keys opens")
)

// An Entry is what one call of Append or Snapshot has stored. One without items only carries flags.
// The application may keep and modify it.
type Entry struct {
	From  crypto.PublicKey // the author, who signed it
	Time  time.Time        // by the author's clock
	Items [][]byte

	Gap      bool // entries may be missing before this one
	Snapshot bool // the only item is a document's state, which stands for all earlier entries
	Former   bool // the author is no longer a member
	CaughtUp bool // the log had no later entry

	// SnapshotWanted asks the reader of a document to call Log.Snapshot with this entry's cursor.
	SnapshotWanted bool

	cursor Cursor
}

// Cursor returns the position after the entry.
func (e *Entry) Cursor() Cursor { return e.cursor }

// An entryHead precedes the items in the body of an APPEND frame.
type entryHead struct {
	run        [8]byte
	number     uint32
	time       time.Time
	foundEmpty bool
}

const entryHeadSize = 8 + 4 + 8 + 1

// put writes h to the start of a body.
func (h *entryHead) put(body []byte) {
	b := binary.BigEndian.AppendUint32(append(body[:0], h.run[:]...), h.number)
	binary.BigEndian.AppendUint64(b, uint64(h.time.UnixMilli()))
	if body[entryHeadSize-1] = 0; h.foundEmpty {
		body[entryHeadSize-1] = 1
	}
}

// markFoundEmpty sets that flag in a body, if it is the first of its run.
func markFoundEmpty(body []byte) {
	if h, _, err := decodeEntry(body); err == nil && h.number == 1 {
		body[entryHeadSize-1] |= 1
	}
}

func decodeEntry(body []byte) (h entryHead, items [][]byte, err error) {
	if len(body) < entryHeadSize {
		return h, nil, errMalformed
	}
	h = entryHead{[8]byte(body), binary.BigEndian.Uint32(body[8:]), decodeTime(body[12:]), body[entryHeadSize-1]&1 != 0}
	for rest := body[entryHeadSize:]; len(rest) > 0; {
		var item []byte
		if item, rest, err = cutField(rest); err != nil {
			return h, nil, err
		}
		items = append(items, item)
	}
	if h.number == 0 {
		return h, nil, errMalformed
	}
	return h, items, nil
}

func encodeSnapshot(now time.Time, at Cursor, state []byte) []byte {
	return append(appendField(binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli())), at.encode()), state...)
}

func decodeSnapshot(body []byte) (made time.Time, at Cursor, state []byte, err error) {
	if len(body) < 8 {
		return made, at, nil, errMalformed
	}
	encoded, state, err := cutField(body[8:])
	if err == nil {
		at, err = decodeCursor(encoded)
	}
	if err != nil {
		return made, at, nil, errMalformed
	}
	return decodeTime(body), at, state, nil
}

func decodeTime(b []byte) time.Time { return time.UnixMilli(int64(binary.BigEndian.Uint64(b))) }

func appendField(b, field []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
}

func cutField(b []byte) (field, rest []byte, err error) {
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, errMalformed
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:end:end], b[end:], nil
}

// seal pads, encrypts and signs a body, in the epoch of v.
func seal(author *crypto.Identity, v *extension.View, t frame.Type, h logs.Header, body []byte) *frame.Brep {
	return sealInto(newFrame(t, nil), author, v, h, body)
}

// sealInto is seal for a frame that has its type and ID.
func sealInto(f *frame.Brep, author *crypto.Identity, v *extension.View, h logs.Header, body []byte) *frame.Brep {
	h.Epoch = v.Current.Epoch
	padded := appendField(make([]byte, 0, wire.PadUp(4+len(body))), body)
	f.Sender, f.Payload = author.Public(), h.Append(nil, f.Type)
	f.Payload = v.Current.Key.AEAD().Seal(f.Payload, nil, padded[:cap(padded)], associatedData(f, f.Payload))
	f.Signature = crypto.SignFrame(author, uint8(f.Type), f.ID, f.Payload)
	return f
}

func associatedData(f *frame.Brep, header []byte) []byte {
	return slices.Concat([]byte{byte(f.Type)}, f.Sender[:], header)
}

// A storedFrame is a frame of a log whose signature has been checked.
type storedFrame struct {
	frame.Brep
	seq    uint64
	signed bool
}

// verifyAll decodes the entries of a page and checks their signatures, on all processors.
func verifyAll(entries []logs.Entry) []storedFrame {
	const entriesPerWorker = 16 // at least
	frames := make([]storedFrame, len(entries))
	var next atomic.Int64
	work := func() {
		for i := next.Add(1) - 1; i < int64(len(entries)); i = next.Add(1) - 1 {
			f, _ := frame.DecodeBrep(entries[i].Frame) // open rejects the zero frame
			err := crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature)
			frames[i] = storedFrame{f, entries[i].Seq, err == nil}
		}
	}
	var others sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), len(entries)/entriesPerWorker) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return frames
}

// An opener decrypts the frames of a log. It is for one goroutine.
type opener struct {
	log   logs.ID
	view  *extension.View
	epoch uint32
	aeads []cipher.AEAD // those of epoch
}

// open returns the body of an APPEND or SNAPSHOT frame, and its header if that is well formed.
func (o *opener) open(f *storedFrame) (logs.Header, []byte, error) {
	h, encrypted, err := logs.DecodeHeader(f.Type, f.Payload)
	if err != nil || h.Log != o.log {
		return logs.Header{}, nil, errMalformed
	}
	if !f.signed {
		return h, nil, errSignature
	}
	if o.aeads == nil || o.epoch != h.Epoch {
		o.epoch, o.aeads = h.Epoch, nil
		for _, k := range o.view.Keys.Of(h.Epoch) {
			o.aeads = append(o.aeads, k.Key.AEAD())
		}
	}
	for _, aead := range o.aeads {
		if padded, err := aead.Open(nil, nil, encrypted, associatedData(&f.Brep, f.Payload[:len(f.Payload)-len(encrypted)])); err == nil {
			body, _, err := cutField(padded)
			return h, body, err
		}
	}
	return h, nil, errKey
}
