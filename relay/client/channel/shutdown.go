package channel

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

// This file has the listener's part in client.Client.Shutdown (spec channel.md, "Shutting down").

// callerGrace is how long a client that shuts down waits for requests that may be on their way, so that it can refuse them.
const callerGrace = 2 * time.Second

// An expectedCaller delays a shutdown until it has arrived, or for callerGrace. A dialer that has been sent ACCEPT
// sends its first request without waiting for anything else.
type expectedCaller struct {
	callers *drain.Gate
	timer   *time.Timer
}

func expectCaller(work *drain.Work) expectedCaller {
	work.Callers.Enter()
	return expectedCaller{callers: &work.Callers, timer: time.AfterFunc(callerGrace, work.Callers.Leave)}
}

func (e expectedCaller) arrived() {
	if e.timer.Stop() {
		e.callers.Leave()
	}
}

// endAtShutdown ends the channel when its caller has all answers. ctx is done when the channel has ended, which a
// caller of the current version brings about as soon as it is told of the shutdown.
func (s *callServer) endAtShutdown(ctx context.Context) {
	_, isIdle := s.idleSince()
	owesAnswers := !isIdle || !s.channel.isDelivered()
	s.announceEnd(ctx)
	if owesAnswers {
		_ = s.work.Handlers.Wait(ctx)
		s.channel.awaitDelivery(ctx)
	}
	select {
	case <-time.After(callerGrace):
		s.channel.Abort()
	case <-ctx.Done():
	}
}

func (s *callServer) announceEnd(ctx context.Context) {
	s.announced.Do(func() {
		_ = sendCall(ctx, s.channel, &protocol.Call{Kind: protocol.CallRefusal, ID: protocol.AllCalls})
	})
}
