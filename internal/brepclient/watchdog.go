package brepclient

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
)

const (
	watchInterval = time.Second
	pingAfter     = 2 * time.Second  // of silence after something was sent
	answerTime    = 10 * time.Second // for the PONG, on a fast link
	pingBytes     = 4 << 10          // unconfirmed bytes that are followed by a PING even without silence
	slowRate      = 2 << 10          // bytes per second: a quarter of 64 kbit/s

	// An upload is taken to continue at half its rate if the previous PING, of at most sampleAge ago,
	// has confirmed sampleBytes.
	sampleBytes = 256 << 10
	sampleAge   = 5 * time.Second
)

// WatchAnswers makes Receive fail when the relay stays silent after something was sent: after 12 s on a
// fast link, and later if data may still be on its way (spec brep.md, "Timeouts"). It does nothing in a
// legacy session, or if the connection is not a transport.Progresser, since a large frame would then look
// like silence.
func (c *Client) WatchAnswers() {
	if read, _ := deadline.Progress(c.conn); read > 0 && !c.legacy() {
		c.watchdog.mu.Lock()
		defer c.watchdog.mu.Unlock()
		c.watchdog.enabled = true
	}
}

// ExpectKeepalive tightens [Client.WatchAnswers] for a relay that has announced a sign of life at the given
// interval: Receive fails after three intervals of silence, whether or not anything was sent.
func (c *Client) ExpectKeepalive(interval time.Duration) {
	w := &c.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	if interval > 0 {
		w.keepalive = max(interval, time.Second)
		w.start()
	}
}

// Probe asks the relay for a sign of life, so that [Client.WatchAnswers] notices a dead connection although
// nothing else is sent. It does not block.
func (c *Client) Probe() {
	w := &c.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.enabled {
		w.ping()
		w.start()
	}
}

// A watchdog runs from the time that something is sent until a PONG has confirmed all of it, or always if
// the relay has a keepalive. It counts its own checks instead of time, so a process that was suspended
// does not blame the relay.
type watchdog struct {
	out   *sendQueue
	reads atomic.Int64 // odd while Receive waits for the connection

	mu                     sync.Mutex
	enabled                bool
	timer                  *time.Timer   // nil while it is not running
	activity               int64         // the sum of reads and received bytes at the last check
	silence                time.Duration // while an answer is expected
	quiet                  time.Duration // the silence that counts against the keepalive
	keepalive              time.Duration // zero if the relay has announced none
	sent                   bool          // Send was called since the last PING
	confirmed              int64         // how much of sendQueue.total the relay has read
	pinged                 int64         // the total up to the latest PING, which is unanswered if that exceeds confirmed
	pings                  uint64        // their number, and the payload of the latest
	pingedAt, pingedBefore time.Time     // when the latest two were sent
	rate                   int64         // bytes per second, at which the data ahead of the latest is expected to arrive
	roundTrip              time.Duration // of the handshake, or of the latest PING beyond its transferTime
}

func (w *watchdog) expectAnswer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = true
	w.start()
}

func (w *watchdog) start() {
	if w.enabled && w.timer == nil {
		w.activity, w.silence = w.currentActivity(), 0
		w.timer = time.AfterFunc(watchInterval, w.check)
	}
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.enabled = false
	if w.timer != nil {
		w.timer.Stop()
	}
}

func (w *watchdog) currentActivity() int64 {
	read, _ := deadline.Progress(w.out.conn)
	return read + w.reads.Load()
}

func (w *watchdog) awaitsPong() bool { return w.pinged > w.confirmed }

func (w *watchdog) ping() {
	if !w.awaitsPong() {
		w.pings++
		w.sent, w.pingedBefore, w.pingedAt = false, w.pingedAt, time.Now()
		if w.pingedAt.Sub(w.pingedBefore) > sampleAge {
			w.rate = 0
		}
		w.pinged = w.out.ping(binary.BigEndian.AppendUint64(nil, w.pings))
	}
}

func (w *watchdog) pong(payload []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.awaitsPong() && len(payload) == pingSize && binary.BigEndian.Uint64(payload) == w.pings {
		w.roundTrip, w.rate = max(time.Since(w.pingedAt)-w.transferTime(), 0), 0
		if bytes := w.pinged - w.confirmed; bytes >= sampleBytes {
			w.rate = bytes / int64(max(time.Since(w.pingedBefore), time.Second)/time.Second) / 2
		}
		w.confirmed = w.pinged
	}
}

// transferTime returns how long the data ahead of the latest PING may take.
func (w *watchdog) transferTime() time.Duration {
	return time.Duration((w.pinged-w.confirmed)/max(w.rate, slowRate)) * time.Second
}

func (w *watchdog) check() {
	if w.expired() {
		w.out.abandon(errSilent)
	}
}

// expired reports whether the relay has been silent for too long. Otherwise it does what is due.
func (w *watchdog) expired() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting := w.sent || w.awaitsPong()
	if !w.enabled || !waiting && w.keepalive == 0 {
		w.timer = nil
		return false
	}
	w.quiet += watchInterval
	if w.silence += watchInterval; !waiting {
		w.silence = 0
	}
	if activity := w.currentActivity(); activity != w.activity || w.reads.Load()%2 == 0 {
		w.activity, w.silence, w.quiet = activity, 0, 0
	}
	overdue := w.keepalive > 0 && w.quiet > 2*w.keepalive
	if overdue || w.silence >= pingAfter || waiting && w.out.queued()-w.confirmed >= pingBytes {
		w.ping()
	}
	allowance := 2 * w.roundTrip.Truncate(time.Second)
	if w.silence >= pingAfter+answerTime+w.transferTime()+allowance ||
		overdue && w.quiet >= 3*w.keepalive+allowance { // no upload delays a keepalive
		return true
	}
	w.timer.Reset(watchInterval)
	return false
}
