package share

import (
	"archive/tar"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/archive"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// GetOptions holds the arguments of sotto get.
type GetOptions struct {
	*meet.Options
	Dir string
	Yes bool
}

// A receiver is one run of sotto get.
type receiver struct {
	*GetOptions
	stage *archive.Stage
}

// Get redeems a code, and returns nil when all that is offered is on disk. Otherwise it leaves nothing.
func Get(ctx context.Context, o *GetOptions) error {
	ctx, stop := o.Console.UntilHangUp(ctx, 0)
	defer stop()
	stage, err := archive.NewStage(o.Dir) // before the code is used up
	if err != nil {
		return o.unwritable(err)
	}
	removeStage := func() {
		if err := stage.Close(); err != nil {
			o.Console.Warnf("cannot remove the incomplete files in %s: %v", o.Dir, err)
		}
	}
	defer removeStage()
	r := &receiver{o, stage}
	return o.Run(ctx, meet.PurposeShare, func(ctx context.Context, c *client.Client, ch *channel.Channel) error {
		// No content of ours can delay the reason for a failure, so only a sender that is gone takes long.
		return converse(ctx, ch, "sender", min(o.Timeout, 15*time.Second), func(l *link) error {
			err := r.transfer(c, l)
			if removeStage(); err == nil {
				r.confirm(l)
			}
			return err
		})
	})
}

func (r *receiver) transfer(c *client.Client, l *link) error {
	body, err := l.expect(msgOffer)
	if err != nil {
		return err
	}
	offer, err := parseOffer(body)
	if err != nil {
		return err
	}
	if err := r.decide(l.ctx, offer); err != nil {
		return err
	}
	if err := l.send(msgAccept); err != nil {
		return err
	}
	stop := startMeter(r.Options, c, l, offer, func(done int64) { _ = l.ch.Send(l.ctx, progressMessage(done)) })
	err = unpack(r.stage, offer, &contentReader{link: l}, &l.done)
	if stop(); err != nil {
		return r.unwritable(err)
	}
	if l.ctx.Err() != nil { // during the sync
		return context.Cause(l.ctx)
	}
	if err := r.showText(offer.Text); err != nil {
		return err
	}
	paths, err := r.stage.Commit()
	if err != nil {
		return r.unwritable(err)
	}
	reportPath(r.Options, l)
	r.showSaved(offer, paths)
	return nil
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
		r.Console.Warnf("everything has arrived, but the sender may not have learned that")
	}
}

// unpack stores the content in the stage, durably, and refuses all that the offer does not cover. It adds
// the bytes of files to done.
func unpack(stage *archive.Stage, o *offer, content io.Reader, done *atomic.Int64) error {
	_, entries := o.totals()
	stage.Expect(entries)
	coming, stream := o.split()
	var left item // of the current one
	for entries := tar.NewReader(content); ; {
		h, err := entries.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if len(coming) > 0 && strings.TrimSuffix(h.Name, "/") == string(coming[0].Name) {
			left, coming = coming[0], coming[1:]
		}
		if !left.spend(h) {
			return fmt.Errorf("%w: %.200q is more than was offered", archive.ErrInvalid, h.Name)
		}
		if err := stage.Add(h, counter{entries, done}); err != nil {
			return err
		}
	}
	if len(coming) > 0 {
		return fmt.Errorf("%w: %q was offered, but is missing", archive.ErrInvalid, coming[0].Name)
	}
	if stream != nil {
		if err := stage.Add(&tar.Header{Typeflag: tar.TypeReg, Name: string(stream.Name), Mode: 0o666}, counter{content, done}); err != nil {
			return err
		}
	}
	switch _, err := io.ReadFull(content, make([]byte, 1)); {
	case err == nil:
		return fmt.Errorf("%w: data follows its end", archive.ErrInvalid)
	case err != io.EOF:
		return err
	}
	return stage.Sync()
}

// A counter adds the bytes that are read to a total.
type counter struct {
	io.Reader
	total *atomic.Int64
}

func (c counter) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.total.Add(int64(n))
	return n, err
}

// unwritable explains an error of the file system.
func (o *GetOptions) unwritable(err error) error {
	if files.IsDiskFull(err) {
		return &toldError{fmt.Errorf("no space left on the disk of %s; free some space there, or choose another --dir", o.Dir), "the disk is full"}
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return &toldError{fmt.Errorf("cannot write to %s: %w; correct that, or choose another --dir", o.Dir, err), "cannot write a file: " + e.Err.Error()}
	}
	return err
}
