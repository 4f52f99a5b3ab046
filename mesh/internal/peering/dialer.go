package peering

import (
	"context"
	"errors"
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
)

const (
	// MaxBackoff is the longest delay between two attempts to dial a relay.
	MaxBackoff = 2 * time.Minute

	maxQueuedFrames = 256 // This many frames can wait for one relay that is being dialled.

	// Dials per second to relays for which there is a frame.
	demandRate  = 20
	demandBurst = 200
)

// ErrRefused is logged when a relay closes the connection during the handshake.
var ErrRefused = errors.New("mesh: the relay ended the connection; does it admit our key?")

// backoff returns how long to wait after the given number of failures in a row.
func backoff(failures int) time.Duration {
	return retry.Backoff{Min: time.Second, Max: MaxBackoff, Jitter: retry.HalfJitter}.Delay(failures - 1)
}

// A Dialer opens connections to other relays, and backs off from those that cannot be reached.
type Dialer struct {
	cfg       *Config
	exec      *serial.Executor
	guard     *net.Dialer
	dir       *Directory
	screen    *screen
	history   *history
	admission *admission
	links     *Table

	// establish turns a connection into a link after its handshake.
	establish func(p *relay.Port, key crypto.PublicKey, features uint32, o *outgoing) error

	demand  *rate.Limiter
	pending map[crypto.PublicKey][]frame.Brep // relays being dialled, and the frames for them

	releaseWarnings rate.Sometimes
}

func (d *Dialer) backoff(failures int, configured bool) time.Duration {
	if configured && d.cfg.AutoLink != nil {
		return min(backoff(failures), autoLinkBackoff)
	}
	return backoff(failures)
}

func (d *Dialer) dialling(key crypto.PublicKey) bool {
	_, ok := d.pending[key]
	return ok
}

// Dial starts to dial a relay, unless that is under way. It returns false if the relay cannot be
// dialled now. A link that is dialled on demand is closed when it is idle.
func (d *Dialer) Dial(key crypto.PublicKey, onDemand bool, now time.Time) bool {
	address := d.dir.address(key)
	switch {
	case address == "", d.cfg.Dial == nil, !d.exec.Running(), !d.admission.allows(key, now):
		return false
	case !d.dir.is(key, Configured) && d.screen.disproved(key, address, now):
		return false
	case d.dialling(key):
		return true
	case now.Before(d.history.get(key).notBefore):
		return false
	case onDemand && (len(d.links.all) >= MaxLinks || !d.demand.AllowN(now, 1)):
		return false
	}
	d.pending[key] = nil
	d.start(&outgoing{dialer: d, address: address, expect: &key, onDemand: onDemand})
	return true
}

// HoldOff keeps a relay from being dialled before the given time.
func (d *Dialer) HoldOff(key crypto.PublicKey, until time.Time) {
	d.history.edit(key).notBefore = until
}

// enqueue dials a relay on demand, and keeps a frame for it until there is a link.
func (d *Dialer) enqueue(key crypto.PublicKey, f frame.Brep, now time.Time) bool {
	if !d.Dial(key, true, now) || len(d.pending[key]) >= maxQueuedFrames {
		return false
	}
	d.pending[key] = append(d.pending[key], f)
	return true
}

// linked records that there is a link with a relay, and returns the frames that waited for it.
func (d *Dialer) linked(key crypto.PublicKey) []frame.Brep {
	queued := d.pending[key]
	delete(d.pending, key)
	d.history.linked(key)
	return queued
}

func (d *Dialer) start(o *outgoing) {
	d.exec.Go(func() { d.finish(o, d.connect(o)) })
}

// connect opens a connection and serves it until it ends. It runs without the lock.
func (d *Dialer) connect(o *outgoing) error {
	if err := CheckAddress(o.address, d.cfg.PrivateAddresses); err != nil {
		return err
	}
	ctx := d.exec.Context()
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	dial := d.cfg.Dial
	if o.introduced {
		dial = d.cfg.AutoLink.Dial
	}
	conn, err := dial(dialCtx, o.address, d.guard)
	cancel()
	if err != nil {
		return err
	}
	if err = d.cfg.Serve(ctx, conn, o); err == nil && !o.linked {
		err = ErrRefused
	}
	return err
}

// finish records how an outgoing connection ended. It takes the lock.
func (d *Dialer) finish(o *outgoing, err error) {
	d.exec.Lock()
	defer d.exec.Unlock()
	now := time.Now()
	var mismatch *handshake.KeyMismatchError
	switch {
	case errors.Is(err, handshake.ErrSelf):
		d.screen.markOwn(o.address, now)
	case errors.Is(err, protocol.ErrOlder):
		d.warnOfRelease(o, "mesh: cannot link with a relay of an older release; ask its operator to upgrade it")
	case errors.Is(err, protocol.ErrNewer):
		d.warnOfRelease(o, "mesh: cannot link with a relay of a newer release; upgrade this relay")
	case !errors.As(err, &mismatch), o.introduced:
	case d.cfg.AutoLink != nil && d.admission.keyless[o.address] != nil:
		d.cfg.Log.Warn("mesh: a peer has a new key, which is accepted; to prevent that, configure the peer as URL#KEY",
			"address", o.address, "old", mismatch.Want, "new", mismatch.Got)
		d.dir.remove(mismatch.Want)
	default:
		d.cfg.Log.Error("mesh: not linking with a relay whose key has changed; if the new key is genuine, "+
			"configure the peer as URL#KEY, and if it runs with --memory, give it --identity",
			"address", o.address, "want", mismatch.Want, "got", mismatch.Got)
		d.screen.markWrong(mismatch.Want, o.address, now)
	}
	if o.expect == nil {
		return
	}
	key := *o.expect
	if o.linked {
		if !ClosedAsIdle(err) {
			d.HoldOff(key, now.Add(backoff(1)))
		}
		return
	}
	delete(d.pending, key)
	failures := d.history.failed(key)
	if failures == 1 && d.exec.Running() {
		d.cfg.Log.Info("mesh: cannot link with a relay", "address", o.address, "err", err)
	}
	d.HoldOff(key, now.Add(d.backoff(failures, d.dir.is(key, Configured))))
	if failures >= deadAfter {
		d.screen.markDead(key, now)
	}
	d.cfg.Handler.Unreachable(key, now)
}

// warnOfRelease logs that a relay has another protocol number. It repeats that, since the first failure to link is usually
// the other relay's restart.
func (d *Dialer) warnOfRelease(o *outgoing, message string) {
	d.releaseWarnings.Do(func() { d.cfg.Log.Warn(message, "address", o.address) })
}

// keepLinked maintains a link with a configured peer until the mesh stops. It runs without the
// lock.
func (d *Dialer) keepLinked(p Peer) {
	ctx := d.exec.Context()
	failures := 0
	for {
		keyKnown, self := d.dialByKey(p)
		if self {
			return
		}
		var backedOff <-chan time.Time
		if !keyKnown {
			o := &outgoing{dialer: d, address: p.Address, keyless: true}
			err := d.connect(o)
			d.finish(o, err)
			if failures++; failures == 1 && !o.linked && ctx.Err() == nil {
				d.cfg.Log.Info("mesh: no link with a peer yet; it must be running, and name this relay as a peer or admit its key",
					"address", p.Address, "our_key", d.admission.self.String(), "err", err)
			}
			backedOff = time.After(d.backoff(failures, true))
		}
		if !retry.Sleep(ctx, Tick) {
			return
		}
		if backedOff != nil {
			select {
			case <-backedOff:
			case <-d.admission.keyless[p.Address].redial:
			case <-ctx.Done():
				return
			}
		}
	}
}

// dialByKey dials a configured peer if its key is known and there is no link. It also reports
// whether the peer has turned out to be this relay. It takes the lock.
func (d *Dialer) dialByKey(p Peer) (keyKnown, self bool) {
	d.exec.Lock()
	defer d.exec.Unlock()
	now, key := time.Now(), p.Key
	if d.screen.isOwn(p.Address, now) || key != nil && *key == d.admission.self {
		return false, true
	}
	if key == nil {
		if key = d.dir.verifiedAt(p.Address); key == nil {
			return false, false
		}
		d.dir.add(*key, p.Address, Configured, d.admission.self, now) // A restart has reduced its trust to Verified.
	}
	if d.links.Get(*key) == nil {
		d.Dial(*key, false, now)
	}
	return true, false
}
