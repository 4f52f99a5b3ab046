//go:build long || medium

package years

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// A warning is anything with which a client alarms its application.
type warning struct {
	device *device
	source string // the logger or a hook
	err    error
	id     [16]byte // of the message concerned, if that is known
}

func (d *device) watchWarnings(h *host, config *client.Config) {
	w := d.world
	warn := func(source string, id [16]byte, err error) {
		if err == nil || d.isDishonest {
			return
		}
		w.note("  %v is warned by %s: %v", d, source, err)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.warnings = append(w.warnings, warning{d, source, err, id})
	}
	var none [16]byte
	config.Logger = warningLogger(func(line string) {
		if isUp := h.node.Load() != nil; isUp {
			warn("the log", none, errors.New(line))
		}
	})
	config.Trace = &client.Trace{
		Settled:     func(_ crypto.PublicKey, r client.Receipt, err error) { warn("Settled", r.ID, err) },
		Revoked:     func(_ crypto.PublicKey, r client.Receipt, err error) { warn("Revoked", r.ID, err) },
		Card:        func(_ crypto.PublicKey, err error) { warn("Card", none, err) },
		StoreFailed: func(err error) { warn("StoreFailed", none, err) },
		Dropped: func(_ crypto.PublicKey, err error) {
			if unreadable, ok := errors.AsType[*client.UnreadableError](err); ok {
				warn("Dropped", unreadable.ID, err)
			} else {
				warn("Dropped", none, err)
			}
		},
	}
}

// checkWarnings checks that honest users are warned only about what they have done.
func (w *world) checkWarnings() {
	w.mu.Lock()
	warnings := w.warnings
	w.warnings = nil
	w.mu.Unlock()
	for _, warning := range warnings {
		w.check(w.isJustified(warning), "%v has been warned by %s: %v", warning.device, warning.source, warning.err)
	}
}

func (w *world) isJustified(warning warning) bool {
	switch text := warning.err.Error(); warning.source {
	case "Card": // the user has written to somebody whose latest card is not in the backup, or only at the other relay
		return time.Since(w.home.restored) < 90*day || time.Since(w.abroad.lastLogin) < 90*day
	case "the log":
		isBesideDropped := strings.Contains(text, "cannot open some letters")
		return isBesideDropped || warning.device.hasQueuedPost && strings.Contains(text, "queued before the restart")
	}
	if errors.Is(warning.err, client.ErrDeadline) {
		return slices.ContainsFunc(w.messages, func(m *message) bool {
			isRecipient := warning.source == "Dropped" && m.to == warning.device.person // which is not told the ID
			return m.isLate() && (isRecipient || m.id == warning.id)
		})
	}
	i := slices.IndexFunc(w.messages, func(m *message) bool { return m.id == warning.id && m.id != [16]byte{} })
	if i < 0 {
		return false
	}
	letter := w.messages[i]
	if errors.Is(warning.err, client.ErrUnreadable) {
		isRepeat := !letter.received.IsZero() && letter.received.Before(w.home.restored)
		wasDiscarded := letter.isLate() && letter.deadline.Before(w.home.restored) // and has come back likewise
		return isRepeat || wasDiscarded || letter.sealedTo != nil && letter.to.deviceCount > 1
	}
	return errors.Is(warning.err, client.ErrUnread) && !letter.isPromised(w.lifetimes.letter)
}
