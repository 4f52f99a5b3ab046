package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// The pauses between attempts to deliver an answer.
const (
	firstPause = 100 * time.Millisecond
	maxPause   = 64 * firstPause
)

// patience is how long an undelivered answer may delay a shutdown, or keep other requests from starting. A limit is
// needed because a requester that has exited looks the same as a requester that is reconnecting.
const patience = 2 * time.Minute

// A destination is the process that waits for an answer.
type destination struct {
	key      crypto.PublicKey
	address  address
	deadline time.Time
}

// An answerer delivers answers in the background, so that a caller who is slow or absent holds up no handler.
type answerer struct {
	client  *client.Client
	mux     *channel.Mux
	work    *drain.Work
	logger  *slog.Logger
	started time.Time
	room    room
}

func newAnswerer(c *client.Client, mux *channel.Mux) *answerer {
	parts := extension.PartsOf(c)
	return &answerer{
		client:  c,
		mux:     mux,
		work:    parts.Work,
		logger:  parts.Logger,
		started: time.Now(),
		room:    room{loads: make(map[account]load)},
	}
}

// send delivers an answer in the background. It must be called in the handler of the request, so that Shutdown waits
// for the answer.
func (a *answerer) send(to destination, answer []byte) {
	a.room.add(to, answer, 1)
	a.work.Callers.Enter()
	go func() {
		defer a.work.Callers.Leave()
		defer a.room.add(to, answer, -1)
		if err := a.deliver(to, answer); err != nil {
			a.reportLoss(to.key, err)
		}
	}()
}

// reportLoss logs an answer that could not be delivered, and makes the next Flush or Shutdown fail, as a lost letter does.
func (a *answerer) reportLoss(key crypto.PublicKey, err error) {
	a.logger.Warn("service: dropping an answer that cannot be delivered", "to", key, "err", err)
	item := new(drain.Item)
	a.work.Queue.Add(item, drain.Kind{})
	a.work.Queue.Done(item, fmt.Errorf("service: an answer was not delivered: %w", err))
}

// deliver returns nil once the answer has arrived, or nobody waits for it.
func (a *answerer) deliver(to destination, answer []byte) error {
	ctx, cancel := context.WithDeadline(context.Background(), to.deadline)
	defer cancel()
	begun := time.Now()
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		_, err := a.mux.Call(ctx, to.key, serviceName(to.address.process), answer)
		// A refusal of the first attempt proves nothing: the attempt may have joined a dial that began before the
		// request was sent.
		hasStoppedWaiting := errors.Is(err, channel.ErrRefused) && pause > firstPause
		switch {
		case err == nil, ctx.Err() != nil, hasStoppedWaiting, hasEnded(err):
			return nil
		case a.isHopeless(to, err, time.Since(begun)):
			return err
		}
		// Each answer wakes at a multiple of its pause, so that the answers for one process wake together and share a dial.
		select {
		case <-time.After(pause - time.Since(a.started)%pause):
		case <-ctx.Done():
			return nil
		case <-a.client.Done():
			return a.client.Err()
		}
	}
}

// hasEnded reports whether err shows that the requester has closed the channel, which it does only when its client ends.
func hasEnded(err error) bool {
	return errors.Is(err, channel.ErrPeerClosed) || errors.Is(err, channel.ErrAborted) && !errors.Is(err, channel.ErrRestarted)
}

func (a *answerer) isHopeless(to destination, err error, tried time.Duration) bool {
	if errors.Is(err, client.ErrDenied) || errors.Is(err, channel.ErrUnsupported) {
		return true
	}
	if chans.Poll(a.work.Handlers.Closed()) {
		return tried >= patience
	}
	return tried >= patience && a.room.isFull(to)
}
