package cards

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

const (
	// fetchPause is the least time between the fetches on one connection. Anyone can send letters for a key that does not exist.
	fetchPause = time.Second

	// maxFetchPause is the longest pause after a temporary refusal.
	maxFetchPause = 8 * time.Second

	// Once letters have waited in vain for fetchPatience, over any number of connections, no letter waits for giveUpTime.
	fetchPatience = 2 * time.Minute
	giveUpTime    = 10 * time.Minute

	// maxMissingKeys is the number of keys that one connection watches for.
	maxMissingKeys = 64
)

// ErrKeyArrived is the cause with which a FormerWait ends a connection.
var ErrKeyArrived = fmt.Errorf("client: %w, to get the letters whose key another device has shared", retry.ErrDeliberate)

// A FormerWait holds back a letter, and all later frames, until the keys of former cards have been fetched. It belongs to the
// goroutine that reads frames.
type FormerWait struct {
	Former *Former

	// waited is how long letters have waited since the relay last gave a final answer.
	waited time.Duration
	gaveUp time.Time

	// These belong to the current connection.
	ctx     context.Context
	end     context.CancelCauseFunc
	frames  *connection.Reader
	fetched time.Time
	missing map[crypto.KeyID]bool
}

// Connect is called before the first frame of each connection. ctx ends with the connection, and end closes the connection.
func (w *FormerWait) Connect(ctx context.Context, end context.CancelCauseFunc, frames *connection.Reader) {
	w.ctx, w.end, w.frames = ctx, end, frames
	w.fetched = time.Time{}
	w.missing = make(map[crypto.KeyID]bool)
}

// Wait gives the Keyring the keys that can be had. It returns false if the connection or the client has ended first.
func (w *FormerWait) Wait() bool {
	if time.Since(w.fetched) < fetchPause {
		return true
	}
	for time.Since(w.gaveUp) >= giveUpTime {
		began := time.Now()
		err := w.Former.fetch(w.frames)
		if !w.hasEnded() && !w.Former.cfg.IsTemporary(err) && !errors.Is(err, request.Refusal(frame.CodeRateLimited)) {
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
	w.Former.Load() // The relay may have lost the record, or the device's copy may have arrived meanwhile.
	w.fetched = time.Now()
	return true
}

func (w *FormerWait) hasEnded() bool { return w.frames.HasEnded() || w.ctx.Err() != nil }

// Watch ends the connection if the key of a letter that was left at the relay is shared later. Only a new login delivers the
// letter again.
func (w *FormerWait) Watch(f *frame.Brep) {
	head, err := frame.DecodeSealed(f.Payload)
	if err != nil {
		return
	}
	id := crypto.KeyID(head.KeyID)
	if w.missing[id] || len(w.missing) == maxMissingKeys || w.Former.cfg.Keys.HasFormer(id) {
		return
	}
	w.missing[id] = true
	ctx, end := w.ctx, w.end
	go func() {
		if w.Former.awaitKey(ctx, id) {
			end(ErrKeyArrived)
		}
	}()
}
