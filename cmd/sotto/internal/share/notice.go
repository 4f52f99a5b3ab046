package share

import (
	"encoding/json"
	"fmt"
	"sync/atomic"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
)

// A notice tells of an entry that does not arrive as it is.
type notice struct {
	Path    []byte `json:"path"`
	SavedAs []byte `json:"savedAs,omitempty"` // the name of an entry that was renamed
	Reason  string `json:"reason,omitempty"`  // why it is left out
	Special bool   `json:"special,omitempty"` // it has no content, like a socket, so nothing is missing
}

func leftOut(path string, why error) notice {
	return notice{Path: []byte(path), Reason: why.Error(), Special: why == archive.ErrSpecial}
}

// A noticeBoard shows the notices of both sides, and counts what is missing. It is safe for concurrent use.
type noticeBoard struct {
	*meet.Options
	accepted atomic.Bool
	room     atomic.Int64 // room is how many more notices may be shown, so that the other side cannot fill a log.
	missing  atomic.Int64
}

// open admits notices, now that the offer is accepted. Entries that appear later can exceed those of the offer.
func (b *noticeBoard) open(o *offer) {
	_, entries := o.totals()
	b.room.Store(entries + 1000)
	b.accepted.Store(true)
}

func (b *noticeBoard) receive(body []byte) error {
	var n notice
	if !b.accepted.Load() || json.Unmarshal(body, &n) != nil || len(n.Path) == 0 {
		return errProtocol
	}
	b.show(n)
	return nil
}

func (b *noticeBoard) show(n notice) {
	if len(n.SavedAs) == 0 && !n.Special {
		b.missing.Add(1)
	}
	if room := b.room.Add(-1); room < 0 {
		if room == -1 {
			b.Console.Warnf("further entries that are left out or renamed are not named")
		}
		return
	}
	path := fmt.Sprintf("%.*s", archive.MaxPath, n.Path)
	line := map[string]any{"type": "renamed", "name": path, "as": string(n.SavedAs)}
	if len(n.SavedAs) > 0 {
		b.Console.Warnf("%s is saved as %.*s, because the receiver's file system refuses its name or already has it", path, maxName, n.SavedAs)
	} else {
		line = map[string]any{"type": "skipped", "name": path, "reason": n.Reason, "missing": !n.Special}
		b.Console.Warnf("%s is left out: %.*s", path, maxReason, n.Reason)
	}
	if b.JSON {
		_ = console.WriteJSON(b.Console.Stdout, line) // the transfer does not depend on it
	}
}

// announce shows a notice on this side and, unless this is a download, on the other side. It fails if the notice is
// about a skipped entry, and that entry is all that is offered.
func (l *link) announce(n notice, o *offer) error {
	if len(o.Items) == 1 && len(o.Text) == 0 && string(n.Path) == o.title() && n.Reason != "" {
		return fmt.Errorf("cannot transfer %s: %s", n.Path, n.Reason)
	}
	l.notices.show(n)
	if l.ch == nil {
		return nil
	}
	body, _ := json.Marshal(n) // it cannot fail
	return l.send(append([]byte{msgNotice}, body...)...)
}

// result returns the error for a transfer that has otherwise succeeded.
func (b *noticeBoard) result() error {
	switch missing := b.missing.Load(); missing {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%w: the entry named above is missing, and the rest has arrived; share it on its own, since repeating would send everything again", console.ErrIncomplete)
	default:
		return fmt.Errorf("%w: the %d entries named above are missing, and the rest has arrived; share them on their own, since repeating would send everything again", console.ErrIncomplete, missing)
	}
}

// reportStream prints the size of a stream, by which the user can tell whether its producer has failed.
func reportStream(con *console.Console, o *offer, size int64) {
	if _, stream := o.split(); stream != nil && size < 1<<10 {
		con.Warnf("the stream %s had %d bytes", stream.Name, size)
	} else if stream != nil {
		con.Warnf("the stream %s had %d bytes (%s)", stream.Name, size, console.InUnits(size))
	}
}
