package files

import (
	"context"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// readAhead is how many READs of one file are requested or buffered.
const readAhead = 12

// A File is a stored file that is being read. Close may be called while Read waits; other calls must not overlap.
type File struct {
	// The uploader has chosen these. Do not use the name as a path without checking it.
	Name, Type string
	Size       int64

	source *source
	ctx    context.Context
	cancel context.CancelCauseFunc

	turn      chan struct{} // closed when the next READ may be sent
	pending   []*batch
	fetched   [][]byte // the plaintext of chunks
	requested int64    // chunks
	taken     int64    // chunks
	hash      digest   // hash covers the chunks that are no longer pending.
	unread    []byte   // unread is content that Read has not returned yet.
	started   bool
	err       error
}

// Open fetches the start of a file, which has its name and type. The rest is fetched as it is read. ctx applies
// until the file is closed, which the caller must do.
func Open(ctx context.Context, c *client.Client, ref Ref) (*File, error) {
	return open(ctx, remote{extension.PartsOf(c).Connections, ref.Relay()}, ref)
}

func open(ctx context.Context, relay sealedReader, ref Ref) (*File, error) {
	if ref == (Ref{}) {
		return nil, errors.New("files: the reference is empty")
	}
	f := &File{Size: ref.Size(), hash: initialHash, source: &source{
		relay: relay, ref: ref.ref, aead: newAEAD(ref.ref.Key), size: fileframe.SealedSize(ref.Size()),
	}}
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	f.turn = make(chan struct{})
	close(f.turn)
	f.request(1)
	first, err := f.nextChunk()
	if err == nil {
		f.Name, f.Type, err = decodeHeader((*[fileframe.HeaderSize]byte)(first))
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	f.fetched, f.taken = [][]byte{first}, 0
	return f, nil
}

// Read reads the content. Each part is authentic when it is returned, and the last one is withheld until the
// whole file has matched the reference. Otherwise the error is [ErrDamaged].
func (f *File) Read(p []byte) (int, error) {
	f.started = true
	if f.err == nil && f.ctx.Err() != nil {
		f.unread, f.err = nil, context.Cause(f.ctx)
	}
	for len(f.unread) == 0 && f.err == nil {
		f.unread, f.err = f.nextContent()
	}
	if len(f.unread) == 0 {
		return 0, f.err
	}
	n := copy(p, f.unread)
	f.unread = f.unread[n:]
	return n, nil
}

// Resume continues an earlier download, and must be called before Read. kept yields the start of the content.
// Resume returns how many of those bytes it has used, and Read goes on from there. They are verified only at the
// end, so after [ErrDamaged] discard them and try again.
func (f *File) Resume(kept io.Reader) (used int64, err error) {
	if f.started {
		return 0, errors.New("files: Resume must be called once, before Read")
	}
	f.started = true
	chunk := make([]byte, fileframe.ChunkSize)
	hash, start := initialHash, copy(chunk, f.fetched[0][:fileframe.HeaderSize])
	for ; used+int64(len(chunk)-start) < f.Size; start = 0 { // the end of the content is always fetched
		n, err := io.ReadFull(kept, chunk[start:])
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			break
		} else if err != nil {
			f.err = fmt.Errorf("files: cannot read the earlier download: %w", err)
			return 0, f.err
		}
		hash, used = extendHash(hash, sha256.Sum256(chunk)), used+int64(n)
		f.hash, f.fetched, f.taken, f.requested = hash, nil, f.taken+1, f.taken+1
	}
	return used, nil
}

// Close ends the download. It always returns nil.
func (f *File) Close() error {
	f.cancel(fs.ErrClosed)
	return nil
}

// nextContent returns the content of the next chunk, with io.EOF if that is the last.
func (f *File) nextContent() ([]byte, error) {
	offset, end := f.taken*fileframe.ChunkSize, fileframe.HeaderSize+f.Size
	chunk, err := f.nextChunk()
	if err != nil {
		return nil, err
	}
	content := chunk[max(fileframe.HeaderSize-offset, 0):min(end-offset, int64(len(chunk)))]
	if offset+int64(len(chunk)) < end {
		return content, nil
	}
	for f.taken < f.source.chunks() { // the padding
		if _, err := f.nextChunk(); err != nil {
			return nil, err
		}
	}
	if f.hash != f.source.ref.Hash {
		return nil, ErrDamaged
	}
	return content, io.EOF
}

func (f *File) nextChunk() ([]byte, error) {
	if len(f.fetched) == 0 {
		for f.started && len(f.pending) < readAhead && f.requested < f.source.chunks() {
			f.request(int64(f.source.relay.readChunks()))
		}
		b := f.pending[0]
		if b.done.Wait(); b.err != nil {
			f.cancel(b.err)
			return nil, context.Cause(f.ctx)
		}
		f.pending = slices.Delete(f.pending, 0, 1)
		f.fetched, f.hash = b.chunks, extendHash(f.hash, b.digests...)
	}
	chunk := f.fetched[0]
	f.fetched, f.taken = f.fetched[1:], f.taken+1
	return chunk, nil
}

// request starts fetching up to n more chunks. The READs are sent in the file's order, because a chunk that arrives
// before earlier chunks cannot be used yet, and is lost if the download is interrupted.
func (f *File) request(n int64) {
	first, b := f.requested, new(batch)
	n = min(n, f.source.chunks()-first, fileframe.SegmentChunks-first%fileframe.SegmentChunks)
	f.pending, f.requested = append(f.pending, b), first+n
	turn, next := f.turn, make(chan struct{})
	f.turn = next
	b.done.Go(func() {
		sent := sync.OnceFunc(func() { close(next) })
		defer sent()
		<-turn
		b.err = f.source.fetch(f.ctx, b, first, n, sent)
	})
}

// A batch is the result of one READ.
type batch struct {
	done    sync.WaitGroup
	chunks  [][]byte // their plaintext
	digests []digest
	err     error
}

// A sealedReader gets parts of a sealed file from its relay, in a session or by HTTP.
type sealedReader interface {
	// read calls sent as soon as no later read can overtake this one. It may call sent more than once.
	read(ctx context.Context, r *fileframe.Request, sent func()) ([]byte, error)
	readChunks() int // how many the next read should ask for
}

// A source fetches and opens the chunks of a file. It is safe for concurrent use.
type source struct {
	relay sealedReader
	ref   fileref.Ref
	aead  cipher.AEAD
	size  int64 // sealed
}

func (s *source) chunks() int64 { return (s.size-1)/fileframe.SealedChunkSize + 1 }

func (s *source) fetch(ctx context.Context, b *batch, first, n int64, sent func()) error {
	offset := first * fileframe.SealedChunkSize
	request := &fileframe.Request{Op: fileframe.Read, File: s.ref.ID, Offset: offset, Length: int(min(n*fileframe.SealedChunkSize, s.size-offset))}
	sealed, err := s.relay.read(ctx, request, sent)
	if refusal, ok := errors.AsType[*client.RefusedError](err); ok && refusal.Code == frame.CodeMalformed || err == nil && len(sealed) != request.Length {
		return ErrDamaged // it is shorter than its reference says
	} else if err != nil {
		return err
	}
	for chunk := range slices.Chunk(sealed, fileframe.SealedChunkSize) {
		index := first + int64(len(b.chunks))
		text, err := s.aead.Open(chunk[:0], nonce(index, index == s.chunks()-1), chunk, nil)
		if err != nil {
			return ErrDamaged
		}
		b.chunks, b.digests = append(b.chunks, text), append(b.digests, sha256.Sum256(text))
	}
	return nil
}
