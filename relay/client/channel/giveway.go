package channel

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// This file makes idle channels for calls give way to new ones (spec channel.md, "Giving way").

// surplus returns how many of count channels should give way, so that a sixteenth of MaxChannels stays free for new channels.
func (o *Options) surplus(count int) int { return count - (o.MaxChannels - o.MaxChannels/16) }

// An idler is a channel without calls.
type idler struct {
	since   time.Time
	giveWay func()
}

// dismiss makes up to n channels give way, beginning with the one that has been idle longest.
func dismiss(idlers []idler, n int) {
	slices.SortFunc(idlers, func(a, b idler) int { return a.since.Compare(b.since) })
	for _, i := range idlers[:min(n, len(idlers))] {
		i.giveWay()
	}
}

// makeRoom aborts idle channels if one more channel would cause a surplus. The caller holds mu.
func (c *caller) makeRoom() {
	count := max(c.table.count(), len(c.current)) // the table lacks channels whose dial has only just begun
	surplus := c.table.options.surplus(count + 1)
	if surplus <= 0 {
		return
	}
	var idlers []idler
	for _, s := range c.current {
		if s.users > 0 || s.err != nil { // a channel without users has finished dialing
			continue
		}
		idlers = append(idlers, idler{since: s.lastUsed, giveWay: func() {
			c.retire(s)
			s.calls.channel.Abort() // frees the place before the next channel is dialed
		}})
	}
	dismiss(idlers, surplus)
}

// A serverSet holds the running callServers of a Mux.
type serverSet struct {
	mu      sync.Mutex
	servers map[*callServer]func() // each with the function that makes it give way
}

// add returns a channel that is closed when s is to give way. s is removed when ctx is done.
func (set *serverSet) add(ctx context.Context, s *callServer) <-chan struct{} {
	dismissed := make(chan struct{})
	set.mu.Lock()
	defer set.mu.Unlock()
	set.servers[s] = sync.OnceFunc(func() { close(dismissed) })
	context.AfterFunc(ctx, func() {
		set.mu.Lock()
		defer set.mu.Unlock()
		delete(set.servers, s)
	})
	return dismissed
}

// idlers returns the idle channels. It includes channels that are already giving way, so that they count towards the
// next surplus too.
func (set *serverSet) idlers() []idler {
	set.mu.Lock()
	defer set.mu.Unlock()
	var idlers []idler
	for s, giveWay := range set.servers {
		if since, isIdle := s.idleSince(); isIdle {
			idlers = append(idlers, idler{since: since, giveWay: giveWay})
		}
	}
	return idlers
}

// makeRoom asks idle channels to end if one more channel would cause a surplus. It reports whether any channel is going to end.
func (a *acceptor) makeRoom() bool {
	a.mu.Lock()
	count := a.table.count() + a.handshakes.Len()
	a.mu.Unlock()
	surplus := a.table.options.surplus(count + 1)
	if surplus <= 0 {
		return false
	}
	idlers := a.servers.idlers()
	dismiss(idlers, surplus)
	return len(idlers) > 0
}

// giveWay asks the caller to end the channel, while requests that still arrive are answered. If the caller does not
// react, giveWay aborts the channel once it has been idle for callerGrace. ctx is done when the channel has ended.
func (s *callServer) giveWay(ctx context.Context) {
	s.channel.awaitDelivery(ctx)
	s.announceEnd(ctx)
	for {
		if !retry.Sleep(ctx, callerGrace) {
			return
		}
		if since, isIdle := s.idleSince(); isIdle && time.Since(since) >= callerGrace {
			s.channel.abort(protocol.Busy, ErrBusy)
			return
		}
		s.channel.awaitDelivery(ctx)
	}
}
