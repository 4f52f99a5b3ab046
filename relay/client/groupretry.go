package client

import (
	"errors"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// mayPass reports whether background work has failed because of the relay's store or hooks, or the Client's Store.
func mayPass(err error) bool {
	return isRefused(err, frame.CodeInternal) || isRefused(err, frame.CodeOverloaded) || errors.Is(err, store.ErrFailed)
}

// maxGroupRetries is how often a letter about a group is handled again, which takes about an hour.
const maxGroupRetries = 14

// retry handles a skipped letter again after a pause, since the relay would repeat it only after the next login.
func (p *groupParts) retry(a *arrival, failures int) {
	if failures >= maxGroupRetries {
		return
	}
	cost := int64(max(len(a.letter.Data), windowBytes/windowLetters))
	if p.retryBytes.Add(cost) > windowBytes {
		p.retryBytes.Add(-cost)
		return
	}
	p.driver.Tasks.Start(func() {
		defer p.retryBytes.Add(-cost)
		link, err := p.cfg.Connections.Link(p.cfg.Life)
		if err == nil && retry.Sleep(link.Context, groupdriver.Backoff.Delay(failures)) {
			p.handle(a, failures+1)
		}
	})
}
