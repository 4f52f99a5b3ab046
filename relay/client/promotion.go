package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// A secondary session that finds no primary one at its relay can be promoted: the Client logs in again as a standby
// session, but without the option for a secondary one. A current relay then displaces nobody. An earlier relay makes
// the session an ordinary primary one, which displaces any that has logged in since the probe. There are two uses
// (spec native.md, "Standby sessions"):
//
//   - Config.Standby at an earlier relay.
//   - A file transfer with Config.Secondary. The clients and relays of the first release send the answers to a file
//     only to where its sender's key is attached, and a secondary session cannot attach.

const (
	promotionGrace = 5 * time.Second // how long a promotion outlasts its transfer, for the sake of the last messages
	probeInterval  = 5 * time.Second // the least time between the probes of a standby Client, and their timeout
)

var (
	errPromoted = fmt.Errorf("client: %w, because the relay or the recipient of a file is an older version", retry.ErrDeliberate)
	errDemoted  = fmt.Errorf("client: %w, as an additional session", retry.ErrDeliberate)
)

// A promotion passes the request for a primary session to the reconnector. It is safe for
// concurrent use.
type promotion struct {
	sender *sender // set before the first session

	mu    sync.Mutex
	end   context.CancelCauseFunc // of the current session; nil unless that is a plain secondary one
	until context.Context         // of the request that waits for the next login, or nil
}

// watch notes how to end the current session, or with nil that it cannot be promoted.
func (p *promotion) watch(end context.CancelCauseFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.end = end
}

func (p *promotion) isPossible() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.end != nil
}

// try replaces a secondary session with one that lasts as long as until, if the relay has no primary session. It
// reports whether it did. ctx limits the probe.
func (p *promotion) try(ctx, until context.Context) bool {
	if !p.isPossible() || !p.sender.lacksPrimary(ctx) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.end == nil || ctx.Err() != nil {
		return false
	}
	p.until = until
	p.end(errPromoted)
	return true
}

// standBy stands in for a relay that has no standby sessions, until the session's ctx is done. It calls
// staySecondary after each probe that has found a primary session.
func (p *promotion) standBy(ctx context.Context, staySecondary func()) {
	for {
		probing, cancel := context.WithTimeout(ctx, probeInterval)
		promoted := p.try(probing, context.Background())
		cancel()
		if promoted || ctx.Err() != nil {
			return
		}
		staySecondary()
		if !retry.Sleep(ctx, probeInterval+rand.N(probeInterval)) { // at random, so that devices do not probe together
			return
		}
	}
}

// take returns the request, if any. It is good for one attempt, since later another program may
// have logged in.
func (p *promotion) take() (until context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	until, p.until = p.until, nil
	return until
}

// lacksPrimary reports whether the relay confirms that this identity has no primary session there.
// It asks with an ephemeral message to itself, which concerns no transfer.
func (s *sender) lacksPrimary(ctx context.Context) bool {
	self := s.cfg.Identity.Public()
	f := frame.Brep{Flags: frame.FlagReceipt | frame.FlagEphemeral, ID: wire.MarkSealed(randomID()), Sender: self}
	if s.sealer.SealToIdentity(&f, self, crypto.TransferControl{Op: crypto.TransferAccept}.Content()) != nil {
		return false
	}
	_, err := s.post(ctx, &outbox.Message{To: self, Frame: f, Made: time.Now(), Until: outbox.Handed, Awaited: true, Transient: true})
	return isRefused(err, frame.CodeNotHere)
}
