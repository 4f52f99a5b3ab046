package history

import (
	"crypto/cipher"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

var (
	errSignature = errors.New("history: dropped an entry whose signature is wrong")
	errKey       = errors.New("history: dropped an entry that none of the group's keys opens")
)

// seal pads, encrypts and signs a body, in the epoch of v.
func seal(author *crypto.Identity, v *extension.View, t frame.Type, h logs.Header, body []byte) *frame.Brep {
	return sealInto(newFrame(t, nil), author, v, h, body, trailer{})
}

// sealInto is seal for a frame that has its type and ID.
func sealInto(f *frame.Brep, author *crypto.Identity, v *extension.View, h logs.Header, body []byte, t trailer) *frame.Brep {
	h.Epoch = v.Current.Epoch
	after := t.append(nil)
	padded := append(appendField(make([]byte, 0, wire.PadUp(4+len(body)+len(after))), body), after...)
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
	size   int
	signed bool
}

// verifyAll decodes the entries of a page and checks their signatures, on all processors.
func verifyAll(entries []logs.Entry) []storedFrame {
	const entriesPerWorker = 16 // This is the least work that is worth a worker.
	frames := make([]storedFrame, len(entries))
	var next atomic.Int64
	work := func() {
		for i := next.Add(1) - 1; i < int64(len(entries)); i = next.Add(1) - 1 {
			f, _ := frame.DecodeBrep(entries[i].Frame) // open rejects the zero frame
			err := crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature)
			frames[i] = storedFrame{Brep: f, seq: entries[i].Seq, size: len(entries[i].Frame), signed: err == nil}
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
	aeads []cipher.AEAD // aeads holds the ciphers for epoch.
}

// open returns the body of an APPEND or SNAPSHOT frame and what follows it, and its header if that is well formed.
func (o *opener) open(f *storedFrame) (h logs.Header, body, padding []byte, err error) {
	h, encrypted, err := logs.DecodeHeader(f.Type, f.Payload)
	if err != nil || h.Log != o.log {
		return logs.Header{}, nil, nil, errMalformed
	}
	if !f.signed {
		return h, nil, nil, errSignature
	}
	if o.aeads == nil || o.epoch != h.Epoch {
		o.epoch, o.aeads = h.Epoch, nil
		for _, k := range o.view.Keys.Of(h.Epoch) {
			o.aeads = append(o.aeads, k.Key.AEAD())
		}
	}
	for _, aead := range o.aeads {
		if padded, err := aead.Open(nil, nil, encrypted, associatedData(&f.Brep, f.Payload[:len(f.Payload)-len(encrypted)])); err == nil {
			body, padding, err = cutField(padded)
			return h, body, padding, err
		}
	}
	if len(o.aeads) == 0 {
		return h, nil, nil, missingKeyError{}
	}
	return h, nil, nil, errKey
}

// A missingKeyError is errKey for an epoch of which the client has no key, as after a change that has lost the history.
type missingKeyError struct{}

func (missingKeyError) Error() string   { return errKey.Error() }
func (missingKeyError) Unwrap() []error { return []error{errKey, client.ErrNoGroupKey} }
