// Package filestore keeps a relay's stored files (spec files.md, "At the relay"): their records, their
// segments and their quotas. It knows neither frames nor tokens, and uses no cryptography.
//
// The relay buffers each segment until it is whole. Segments have a store of their own, since Pebble and PostgreSQL
// write large values several times, which would delay chats.
//
// Errors that a peer may see are of type *msg.Refusal. Any other is a failure of a store.
package filestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Config is what a Keeper needs.
type Config struct {
	Store blob.Store
	State inbox.State
	Tasks *tasks.Group
	Log   *slog.Logger

	DoubtsClock func() bool // while it returns true, expired files are kept

	NoteUploaders bool // set at a private relay

	FileBytes  int64 // of one file's content
	StoreBytes int64 // zero if it follows from the Store
	TTL        time.Duration

	// Extends says that TTL is the default for a durable store. The files that earlier releases have stored then get
	// that lifetime too.
	Extends bool
}

const (
	abandonAfter = 24 * time.Hour
	renewAfter   = time.Hour // how often an upload's expiry is moved
	minStep      = 4 << 20   // by which an upload's record runs ahead, so that few segments need to change it
	settleTime   = 30 * time.Second
)

// ErrNotFound is the refusal for a file that cannot be read or erased.
var ErrNotFound = &msg.Refusal{Code: msg.CodeNotFound, Reason: "the file has expired or was erased"}

var (
	errNoUpload = &msg.Refusal{Code: msg.CodeNotFound, Reason: "the relay no longer has all of this upload; upload the file again"}
	errLost     = &msg.Refusal{Code: msg.CodeNotFound, Reason: "the relay has lost a part of the file; its operator should check the file store"}
	errTaken    = &msg.Refusal{Code: msg.CodeDenied, Reason: "the file is complete or erased, and cannot be written again"}
	errRange    = &msg.Refusal{Code: msg.CodeMalformed, Reason: "the read goes beyond the end of the file"}
)

// A Keeper is safe for concurrent use.
type Keeper struct {
	config  Config
	records table
	cleaner *cleaner

	// Counters of bytes, and of failures of the stores.
	Uploaded, Downloaded, Failures atomic.Int64
	warned                         atomic.Int64 // when the last failure was logged, in Unix seconds
}

// New returns a Keeper, which does nothing until it is used.
func New(c Config) *Keeper {
	k := &Keeper{config: c}
	k.records.config = &k.config
	k.cleaner = newCleaner(&k.records, k.Failed)
	return k
}

// Lifetime returns the longest that a file is kept.
func (k *Keeper) Lifetime() time.Duration { return k.config.TTL }

// Clean is called periodically. It deletes what has expired, and counts the rest.
func (k *Keeper) Clean() { k.cleaner.pass() }

// Stop cancels the work in the background.
func (k *Keeper) Stop() { k.cleaner.stop() }

// Failed counts a failure of a store, and logs it at most once a minute.
func (k *Keeper) Failed(err error) {
	if errors.Is(err, cluster.ErrUnavailable) {
		return // the node reports that itself
	}
	k.Failures.Add(1)
	if now, last := time.Now().Unix(), k.warned.Load(); now-last >= 60 && k.warned.CompareAndSwap(last, now) {
		k.config.Log.Warn("cannot access stored files; check the disk or the bucket that has them", "err", err)
	}
}

// Create begins an upload, if a file of the given size would fit now. That room is not set aside.
func (k *Keeper) Create(ctx context.Context, id fileframe.ID, by Uploader, size int64) error {
	source := by.Source
	if err := k.config.checkSize(size); err != nil {
		return err
	}
	if err := k.cleaner.awaitCount(ctx, source, size); err != nil {
		return err
	}
	folder, err := k.records.folder(ctx)
	if err != nil {
		return err
	}
	_, err = k.records.update(ctx, id, func(r *record) error {
		switch {
		case r.is(uploading):
			return nil
		case r.stage != absent:
			return errTaken
		}
		*r = record{uploading, time.Now().Add(abandonAfter).Unix(), min(size, minStep), folder, source}
		if err := k.records.ledger.change(source, Usage{}, k.config.fits(source, recordCost+size)); err != nil {
			return err
		}
		if !k.config.NoteUploaders {
			return nil
		}
		return k.putNote(ctx, id, by.Key)
	})
	return err
}

// Reserve makes sure that the quotas cover an upload up to the given size.
func (k *Keeper) Reserve(ctx context.Context, id fileframe.ID, size int64) error {
	if err := k.config.checkSize(size); err != nil {
		return err
	}
	expires := time.Now().Add(abandonAfter)
	covers := func(r record) bool { return size <= r.size && r.expires > expires.Add(-renewAfter).Unix() }
	old, err := k.records.get(ctx, id)
	if err != nil || old.is(uploading) && covers(old) {
		return err
	}
	if err := k.cleaner.awaitCount(ctx, old.source, size-old.size); err != nil {
		return err
	}
	_, err = k.records.update(ctx, id, func(r *record) error {
		if !r.is(uploading) || covers(*r) {
			return checkUploading(*r)
		}
		if r.expires = expires.Unix(); size > r.size {
			step := max(size/8, minStep)
			// Near a limit, running ahead would refuse uploads that fit.
			if k.records.ledger.change(r.source, Usage{}, k.config.fits(r.source, size-r.size+8*step)) != nil {
				step = 0
			}
			r.size = size + step
		}
		return nil
	})
	return err
}

func checkUploading(r record) error {
	switch {
	case r.is(uploading):
		return nil
	case r.is(complete):
		return errTaken
	}
	return errNoUpload
}

// Write stores a segment that Reserve has admitted, unless it is stored already. It keeps data.
func (k *Keeper) Write(ctx context.Context, id fileframe.ID, offset int64, data []byte) error {
	r, err := k.records.get(ctx, id)
	if err != nil {
		return err
	}
	end := offset + int64(len(data))
	if !r.is(uploading) || end > r.size { // the latter if it has been erased and created again
		return errNoUpload
	}
	store, name := k.config.Store, r.segmentAt(id, offset)
	if err := store.Get(ctx, name, 0, make([]byte, 1)); !errors.Is(err, blob.ErrNotFound) {
		return err
	}
	ctx, cancel := k.settling()
	defer cancel()
	if err := store.Put(ctx, name, data); err != nil {
		return err
	}
	k.Uploaded.Add(int64(len(data)))
	// An erasure that has begun meanwhile may have missed this segment, and so may Finish.
	if r, err = k.records.get(ctx, id); err == nil && (r.isGone() || end > r.size) {
		if err = store.Delete(ctx, []string{name}); err == nil {
			return errNoUpload
		}
	}
	return err
}

// settling returns the context for work that keeps the store within the quotas. A peer must not be able to
// cancel that by hanging up.
func (k *Keeper) settling() (context.Context, context.CancelFunc) {
	return context.WithTimeout(k.cleaner.ctx, settleTime)
}

// Finish completes an upload, and returns when the file expires, in Unix seconds. ttl is in seconds too. isLink
// marks the file as a link, unless it is already complete.
//
// Whoever completes an upload chooses its lifetime and whether it is public, and so replaces its note.
func (k *Keeper) Finish(
	ctx context.Context, id fileframe.ID, by Uploader, size, ttl int64, isLink bool,
) (expires int64, err error) {
	r, err := k.records.get(ctx, id)
	if err == nil && r.is(uploading) {
		err = checkSegments(ctx, k.config.Store, r.folderOf(id), size)
	}
	if err != nil {
		return 0, err
	}
	ttl, mark := k.config.terms(ttl, isLink)
	checked := r.is(uploading)
	ctx, cancel := k.settling()
	defer cancel()
	r, err = k.records.update(ctx, id, func(r *record) error {
		switch {
		case r.is(complete) && r.size == size:
			return nil
		case r.is(uploading) && checked && size <= r.size:
			r.stage, r.size, r.expires = complete, size, time.Now().Add(time.Second-1).Unix()+ttl
			if err := k.putNote(ctx, id, by.Key); err != nil {
				return err
			}
			if mark != 0 { // before the record, so that no failure leaves a complete file without its mark
				return k.config.State.Put(ctx, linkBucket, string(id[:]), r.mark(mark))
			}
			return nil
		case r.is(complete):
			return errTaken
		}
		return errNoUpload
	})
	if err != nil {
		return 0, err
	}
	// A Write may have ended between the check and the update, when the record still covered its segment.
	return r.expires, k.cleaner.deleteSegments(ctx, r.folderOf(id), func(s blob.Segment) bool { return !isPart(s, size) })
}

// checkSegments verifies that a folder has all segments of a file of the given size, and no others.
func checkSegments(ctx context.Context, store blob.Store, folder string, size int64) error {
	missing := size
	for s, err := range store.List(ctx, folder) {
		if err != nil {
			return err
		}
		if !isPart(s, size) {
			return errNoUpload
		}
		missing -= s.Size
	}
	if missing != 0 {
		return errNoUpload
	}
	return nil
}

// isPart reports whether a file of the given size has a segment of this index and length.
func isPart(s blob.Segment, size int64) bool {
	index, err := strconv.ParseInt(path.Base(s.Name), 10, 32)
	return err == nil && s.Size == min(size-index*fileframe.SegmentSize, fileframe.SegmentSize)
}

// Size returns the size of a complete file.
func (k *Keeper) Size(ctx context.Context, id fileframe.ID) (int64, error) {
	r, err := k.records.get(ctx, id)
	if err == nil && !r.is(complete) {
		return 0, ErrNotFound
	}
	return r.size, err
}

// Read fills buf from one segment of a complete file, and counts it as downloaded.
func (k *Keeper) Read(ctx context.Context, id fileframe.ID, offset int64, buf []byte) error {
	err := k.Load(ctx, id, offset, buf)
	if err == nil {
		k.Downloaded.Add(int64(len(buf)))
	}
	return err
}

// Load is like Read, but counts nothing.
func (k *Keeper) Load(ctx context.Context, id fileframe.ID, offset int64, buf []byte) error {
	r, err := k.records.get(ctx, id)
	switch {
	case err != nil:
		return err
	case !r.is(complete):
		return ErrNotFound
	case offset+int64(len(buf)) > r.size:
		return errRange
	}
	err = k.config.Store.Get(ctx, r.segmentAt(id, offset), offset%fileframe.SegmentSize, buf)
	if !errors.Is(err, blob.ErrNotFound) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	if r, again := k.records.get(ctx, id); again == nil && r.isGone() {
		return ErrNotFound
	}
	k.Failed(fmt.Errorf("the segment %s is missing or too short: %w", r.segmentAt(id, offset), err))
	return errLost
}

// Erase makes a file unreadable, frees its quota, and returns its source. Its segments are deleted in the
// background. If it was erased before, again is true. Erasing a file that is unknown or has expired is an error.
func (k *Keeper) Erase(ctx context.Context, id fileframe.ID) (_ Source, again bool, err error) {
	mark := func(r *record) error {
		switch again = r.is(erased); {
		case r.is(uploading): // it has no reference yet, so its id need not stay taken
			r.stage, r.expires = erased, 0
		case r.is(complete), again:
			r.stage = erased
		default:
			return ErrNotFound
		}
		return nil
	}
	r, err := k.records.update(ctx, id, mark)
	if errors.Is(err, inbox.ErrStorageFull) {
		// The disk has no room even for the record, so the segments go first. The State notices that with a delay.
		if err := k.cleaner.deleteSegments(ctx, r.folderOf(id), func(blob.Segment) bool { return true }); err != nil {
			return r.source, false, err
		}
		for tries := 10; tries > 0 && errors.Is(err, inbox.ErrStorageFull); tries-- {
			time.Sleep(100 * time.Millisecond)
			r, err = k.records.update(ctx, id, mark)
		}
	}
	if err == nil && r.needsCleaning() {
		k.cleaner.add(id)
	}
	return r.source, again, err
}

// Totals returns the usage of all files, and their limit in bytes. In a cluster, what other nodes have
// changed shows after the next pass.
func (k *Keeper) Totals(ctx context.Context) (total Usage, limit int64, err error) {
	err = k.cleaner.awaitCount(ctx, Source{}, 0)
	total = k.records.ledger.total()
	left, _ := k.config.room(total.Bytes).left(total.Bytes, 0)
	return total, total.Bytes + left, err
}

// Sources returns the usage of each source. Totals must have succeeded before.
func (k *Keeper) Sources() map[Source]Usage { return k.records.ledger.sources() }
