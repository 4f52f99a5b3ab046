package logstore

import (
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

const maxFailedLogs = 256

var errOutOfTurn = &relay.Refusal{Code: relay.CodeInternal, Reason: "the previous entry has failed; send both again"}

// failedLogs lists the logs in which a session's append has failed temporarily, so that the entries which are on their
// way do not overtake it. Readers would then drop its resend as a repeat. It is safe for concurrent use.
type failedLogs struct {
	mu   sync.Mutex
	logs []logs.ID // oldest first
}

func (f *failedLogs) add(id logs.ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.logs, id) {
		return
	}
	if len(f.logs) == maxFailedLogs {
		f.logs = slices.Delete(f.logs, 0, 1)
	}
	f.logs = append(f.logs, id)
}

// check refuses an append that follows a failed one. One without logs.FlagFollows makes a new start.
func (f *failedLogs) check(id logs.ID, flags uint8) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.Index(f.logs, id)
	switch {
	case i < 0:
	case flags&logs.FlagFollows != 0:
		return errOutOfTurn
	default:
		f.logs = slices.Delete(f.logs, i, i+1)
	}
	return nil
}
