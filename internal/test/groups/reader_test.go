//go:build long || medium

package groups

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	logName       = "chat"
	roomName      = "lobby"
	groupRoomName = "table"
)

var topics = []string{"state/door", "state/lamp"}

// followGroup reads the group's log and room whenever the device is told that it is a member. After a removal, it waits to be told again.
func (r *run) followGroup() {
	for _, err := range r.client.JoinedGroups(r.ctx) {
		if err != nil {
			return
		}
		membership, end := context.WithCancel(r.ctx)
		r.world.background.Go(func() { r.joinGroupRoom(membership) })
		r.retry(membership, r.readLog)
		end()
	}
}

// retry calls f until it returns nil or ErrRemoved, or the run is over.
func (r *run) retry(ctx context.Context, f func() error) {
	for {
		err := f()
		if err == nil || r.hasEnded() || ctx.Err() != nil {
			return
		}
		r.world.Note("%s cannot read: %v", r.name, err)
		if errors.Is(err, client.ErrRemoved) || !sleep(ctx, 10*time.Second) {
			return
		}
	}
}

func (r *run) readLog() error {
	w := r.world
	log, err := history.Open(r.ctx, r.group, logName, nil)
	if err != nil {
		return err
	}
	r.log.Store(log)
	w.mu.Lock()
	from := r.cursor
	w.mu.Unlock()
	for e, err := range log.Read(r.ctx, from) {
		if err != nil {
			return err
		}
		r.noteEntry(e)
		sleep(r.ctx, r.pace)
	}
	return nil
}

func (r *run) noteEntry(e *history.Entry) {
	w := r.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.hasEnded() {
		return
	}
	r.cursor = e.Cursor()
	if e.Gap {
		r.read = append(r.read, reading{at: w.now(), gap: true})
	}
	for _, item := range e.Items {
		w.Trace("%s reads %s", r.name, item)
		r.read = append(r.read, reading{at: w.now(), text: string(item)})
	}
}

func (r *run) subscribe(filter string) {
	r.retry(r.ctx, func() error {
		s, err := r.client.Subscribe(r.ctx, filter, r.buffer...)
		if err != nil {
			return err
		}
		return r.listen(filter, topics, s.Messages(r.ctx))
	})
}

func (r *run) joinRoom() {
	r.retry(r.ctx, func() error {
		room, err := r.client.JoinRoom(r.ctx, roomName, r.buffer...)
		if err != nil {
			return err
		}
		r.room.Store(room)
		return r.listen(roomName, []string{roomName}, room.Messages(r.ctx))
	})
}

func (r *run) joinGroupRoom(membership context.Context) {
	r.retry(membership, func() error {
		room, err := r.group.Topics(client.NamesBlinded).JoinRoom(membership, groupRoomName, r.buffer...)
		if err != nil {
			return err
		}
		defer room.Leave()
		r.groupRoom.Store(room)
		return r.listen(groupRoomName, []string{groupRoomName}, room.Messages(membership))
	})
}

// listen records what a subscription or room yields, and returns its error.
func (r *run) listen(name string, places []string, messages iter.Seq2[*client.Publication, error]) error {
	w := r.world
	w.mu.Lock()
	l := &listener{period: period{w.now(), never}, run: r, name: r.name + " at " + name, places: places}
	w.listeners = append(w.listeners, l)
	w.Trace("#%d %s listens", l.began, l.name)
	w.mu.Unlock()
	for p, err := range messages {
		l.note(p, err)
		if err != nil {
			return err
		}
		sleep(r.ctx, r.pace)
	}
	return nil
}

func (l *listener) note(p *client.Publication, err error) {
	w := l.run.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		l.ended = w.now()
		return
	}
	h := hearing{at: w.now(), place: p.Topic, text: textOf(p), gap: p.Gap}
	w.Trace("#%d %s hears %s %s; gap: %v, retained: %v", h.at, l.name, h.place, h.text, h.gap, p.Retained)
	l.heard = append(l.heard, h)
}

// textOf returns a publication's data without its padding.
func textOf(p *client.Publication) string { return strings.TrimRight(string(p.Data), " ") }

// readRetainedValues records what a new subscriber gets.
func (w *world) readRetainedValues() {
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	identity := testenv.NumberedIdentity(100)
	c, err := client.New(ctx, &client.Config{Identity: identity, Dial: w.dialer(identity.Public()), Logger: w.Logger("newcomer")})
	require.NoError(w.t, err)
	defer c.Close()
	s, err := c.Subscribe(ctx, "state/#")
	require.NoError(w.t, err)
	retained := make(map[string]string)
	for p, err := range s.Messages(ctx) {
		if err == nil {
			retained[p.Topic] = textOf(p)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.retained = retained
}
