package client

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
)

const (
	// fetchPause is the least time between the fetches on one connection. Anyone can send letters for a key that does not exist.
	fetchPause = time.Second

	maxFetchPause = 8 * time.Second // after a temporary refusal

	// Once letters have waited in vain for fetchPatience, over any number of connections, no letter waits for giveUpTime.
	fetchPatience = 2 * time.Minute
	giveUpTime    = 10 * time.Minute

	maxMissingKeys = 64 // that one connection watches for
)

var errKeyArrived = fmt.Errorf("client: %w, to get the letters whose key another device has shared", retry.ErrDeliberate)

// A formerWait holds back a letter, and all later frames, until the keys of former cards have been fetched. It belongs to the
// goroutine that reads frames.
type formerWait struct {
	cards  *formerCards
	waited time.Duration // since the relay last gave a final answer
	gaveUp time.Time

	// These belong to the current connection.
	ctx     context.Context
	end     context.CancelCauseFunc
	frames  *frameReader
	fetched time.Time
	missing map[crypto.KeyID]bool
}

// connect is called before the first frame of each connection. ctx ends with the connection, and end closes the connection.
func (w *formerWait) connect(ctx context.Context, end context.CancelCauseFunc, frames *frameReader) {
	w.ctx, w.end, w.frames = ctx, end, frames
	w.fetched = time.Time{}
	w.missing = make(map[crypto.KeyID]bool)
}

// wait gives the Keyring the keys that can be had. It returns false if the connection or the Client has ended first.
func (w *formerWait) wait() bool {
	if time.Since(w.fetched) < fetchPause {
		return true
	}
	for time.Since(w.gaveUp) >= giveUpTime {
		began := time.Now()
		err := w.cards.fetch(w.frames)
		if !w.hasEnded() && !isTemporary(err) && !isRefused(err, frame.CodeRateLimited) {
			w.waited = 0
			break
		}
		if !w.hasEnded() {
			retry.Sleep(w.ctx, min(fetchPause+w.waited, maxFetchPause))
		}
		w.waited += time.Since(began)
		if w.waited >= fetchPatience {
			w.waited = 0
			w.gaveUp = time.Now()
		}
		if w.hasEnded() {
			return false
		}
	}
	w.cards.load() // the relay may have lost the record, or the device's copy may have arrived meanwhile
	w.fetched = time.Now()
	return true
}

func (w *formerWait) hasEnded() bool { return w.frames.ended != nil || w.ctx.Err() != nil }

// watch ends the connection if the key of a letter that was left at the relay is shared later. Only a new login delivers the
// letter again.
func (w *formerWait) watch(f *frame.Brep) {
	head, err := frame.DecodeSealed(f.Payload)
	if err != nil {
		return
	}
	id := crypto.KeyID(head.KeyID)
	if w.missing[id] || len(w.missing) == maxMissingKeys || w.cards.keys.HasFormer(id) {
		return
	}
	w.missing[id] = true
	ctx, end := w.ctx, w.end
	go func() {
		if w.cards.awaitKey(ctx, id) {
			end(errKeyArrived)
		}
	}()
}
