package share

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// GetOptions holds the arguments of sotto get.
type GetOptions struct {
	*meet.Options
	Dir    string
	Stdout bool // write to standard output instead of Dir
	Yes    bool

	Ref           *files.Ref // Ref is the file that a link refers to. It is nil for a code.
	RelayFromLink bool       // the Account's URL is the part of that link before file/

	// Input has the lines of standard input if the code was read from there, and is otherwise nil.
	Input <-chan console.Line
}

// A destination takes the items of one offer. Its methods are called in this order, and close in any case.
type destination interface {
	prepare(*offer) error // checks that it can take them
	taken(name string) bool
	place() string // place returns the text of the question to the user.
	begin(l *link, announce func(notice) error) (archive.Sink, error)
	commit(ready func() error) ([]archive.Saved, error) // calls ready once everything is durable
	close(failed bool)
}

// A receiver is one run of sotto get.
type receiver struct {
	*GetOptions
	destination destination
}

// A slipError is a mistake in the receiver's command, for which the sender need not make a new code.
type slipError struct{ reason, remedy string }

func (e *slipError) Error() string { return e.reason }

// Get redeems a code or fetches a link, and returns nil when all that is offered is on disk.
func Get(ctx context.Context, o *GetOptions) error {
	ctx, stop := o.Console.UntilHangUp(ctx, 0)
	defer stop()
	r := &receiver{GetOptions: o, destination: &standardOutput{console: o.Console}}
	if !o.Stdout {
		target, err := archive.OpenTarget(o.Dir) // Open the target before the code is used up.
		if err != nil {
			return explainWrite(o.Dir, err)
		}
		defer target.Close()
		r.destination = &directory{console: o.Console, path: o.Dir, target: target, asked: !o.Yes}
	}
	if o.Ref != nil {
		return r.download(ctx)
	}
	notices := &noticeBoard{Options: o.Options}
	err := o.Run(ctx, meet.PurposeShare, func(ctx context.Context, c *client.Client, ch *channel.Channel) error {
		// No content of ours can delay the reason for a failure, so only a sender that is gone takes long.
		return converse(ctx, ch, "sender", min(o.Timeout, 15*time.Second), notices, func(l *link) error {
			err := r.transfer(c, l)
			if r.destination.close(err != nil); err != nil {
				return r.explain(err)
			}
			r.confirm(l)
			return nil
		})
	})
	if err != nil {
		return err
	}
	return notices.result()
}

func (r *receiver) explain(err error) error {
	slip, ok := errors.AsType[*slipError](err)
	if !ok {
		return explainWrite(r.Dir, err)
	}
	told := fmt.Errorf("%s; the code is still valid, so run this again, and %s", slip.reason, slip.remedy)
	return &laterError{toldError{told, slip.reason}}
}

func (r *receiver) transfer(c *client.Client, l *link) error {
	body, err := l.expect(msgOffer)
	if err != nil {
		return err
	}
	o, err := parseOffer(body)
	if err != nil {
		return err
	}
	if len(o.Items) == 0 { // a text alone needs neither consent nor a place
		if _, err := r.receive(c, l, o, plainOutput(nil)); err != nil {
			return err
		}
		return r.showText(o)
	}
	if err := r.decide(l.ctx, o); err != nil {
		return err
	}
	sink, err := r.destination.begin(l, func(n notice) error { return l.announce(n, o) })
	if err != nil {
		return err
	}
	streamed, err := r.receive(c, l, o, sink)
	if err != nil {
		return err
	}
	saved, err := r.destination.commit(func() error {
		if l.ctx.Err() != nil { // during the sync
			return context.Cause(l.ctx)
		}
		return r.showText(o)
	})
	if err != nil {
		return err
	}
	reportPath(r.Options, l)
	reportStream(r.Console, o, streamed)
	r.showSaved(o, saved, streamed)
	r.showIncomplete(l)
	return nil
}

func (r *receiver) showIncomplete(l *link) {
	if r.JSON && l.notices.missing.Load() > 0 {
		_ = console.WriteJSON(r.Console.Stdout, map[string]any{"type": "incomplete", "size": l.done.Load()}) // the exit code tells it too
	}
}

// receive accepts the offer, and passes the content to the sink. It returns the size of the stream.
func (r *receiver) receive(c *client.Client, l *link, o *offer, sink archive.Sink) (int64, error) {
	l.notices.open(o)
	content, accept := &contentReader{next: l.next}, []byte{msgAccept, 0}
	if tree, ok := sink.(*archive.Tree); ok && tree.CanResume() {
		accept[1] = 1
		content.answer = func(hashes []byte) error {
			lacks, err := lacking(hashes, tree.Has)
			if err != nil {
				return err
			}
			return l.send(lacks...)
		}
	}
	if err := l.send(accept...); err != nil {
		return 0, err
	}
	defer startMeter(r.Options, c, l, o, func(done int64) { _ = l.ch.Send(l.ctx, progressMessage(done)) })()
	streamed, skipped, err := unpack(o, content, sink, &l.done)
	if err == nil && skipped && l.notices.missing.Load() == 0 {
		err = fmt.Errorf("%w: something that was offered is missing", archive.ErrInvalid)
	}
	return streamed, err
}

func progressMessage(done int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{msgProgress}, uint64(done))
}

// confirm tells the sender that everything is on disk, and waits until it has closed the channel.
func (r *receiver) confirm(l *link) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), farewellTime) // it is too late for an interrupt
	defer cancel()
	_ = l.ch.Send(ctx, progressMessage(l.done.Load())) // next reports any error
	_ = l.ch.Send(ctx, []byte{msgDone})
	if _, _, err := l.next(); !errors.Is(err, channel.ErrPeerClosed) {
		r.Console.Warnf("the transfer has ended, but the sender may not have learned that")
	}
}
