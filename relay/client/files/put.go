package files

import (
	"cmp"
	"context"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client"
)

// Options describe a file for [Put]. A nil pointer means the zero value.
type Options struct {
	Name string // up to 765 bytes of UTF-8
	Type string // a media type of up to 255 bytes, such as "image/jpeg"

	// Size, if not zero, is the size of the content, and any other is an error. If it is given, or the
	// reader is an io.Seeker, a file that the relay has no room for is refused before it is sent.
	Size int64

	// TTL is how long the relay keeps the file, from the end of the upload. If it is zero or too long, the relay's
	// limit applies. By default the limit is 100 years, but it is 90 days for a public link, or if the relay keeps
	// files in memory. [Ref.Expires] reports the resulting time.
	TTL time.Duration

	// Link marks the file as a link, if the relay lists the feature "public-file-links". Whoever has its reference
	// can then fetch it with [OpenPublic], even if the relay is private. Leave it off for the attachments of chats.
	Link bool
}

// Put encrypts and uploads what r yields. When it returns a reference, the relay has stored all of the file. After
// an error it erases what it has uploaded; if it is not connected then, the relay does so a day later.
func Put(ctx context.Context, c *client.Client, r io.Reader, o *Options) (Ref, error) {
	o = cmp.Or(o, new(Options))
	header, err := encodeHeader(o.Name, o.Type)
	if err != nil {
		return Ref{}, err
	}
	if o.Size < 0 || o.Size > fileframe.MaxSize/2 || o.TTL < 0 {
		return Ref{}, errors.New("files: Options.Size or Options.TTL is out of range")
	}
	u := &upload{plaintext: newPlaintext(header, r, o.Size), ref: fileref.Ref{Hash: initialHash}}
	if u.relay, err = connectedRelay(ctx, c); err != nil {
		return Ref{}, err
	}
	rand.Read(u.ref.Key[:])
	rand.Read(u.ref.Token[:])
	u.aead, u.ref.ID, u.ref.Relay = newAEAD(u.ref.Key), fileref.IDOf(u.ref.Token), u.relay.key
	if err = u.send(ctx); err == nil {
		err = u.finish(ctx, o)
	}
	if err != nil {
		u.erase(ctx)
		return Ref{}, err
	}
	return Ref{u.ref}, nil
}

// An upload is one call of Put.
type upload struct {
	relay     remote
	plaintext *plaintext
	aead      cipher.AEAD
	ref       fileref.Ref
	created   bool // the relay may have a record
}

// A segment is kept until the relay has stored it, so that the same bytes can be sent again.
type segment struct {
	index   int64
	last    bool
	data    []byte // the plaintext of its chunks, each with room for its tag, until it is sealed
	digests []digest
	stored  chan struct{}
}

// send stores all segments, several at a time.
func (u *upload) send(parent context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	var pending []*segment
	var spare []byte
	for index, last := int64(0), false; !last; index++ {
		s, err := u.read(index, spare)
		if err == nil && index == 0 {
			err = u.create(ctx)
		}
		if err != nil {
			return err
		}
		workers.Go(func() {
			if err := u.store(ctx, s); err != nil {
				fail(err)
			} else {
				close(s.stored)
			}
		})
		pending, spare, last = append(pending, s), nil, s.last
		for up, _ := u.relay.windows(); len(pending) > up.segments() || last && len(pending) > 0; pending = pending[1:] {
			select {
			case <-pending[0].stored:
				u.ref.Hash, spare = extendHash(u.ref.Hash, pending[0].digests...), pending[0].data
			case <-ctx.Done():
				return cmp.Or(parent.Err(), context.Cause(ctx))
			}
		}
	}
	return nil
}

// read reads the next segment, into buffer if that is large enough.
func (u *upload) read(index int64, buffer []byte) (*segment, error) {
	s := &segment{index: index, data: buffer[:0], stored: make(chan struct{})}
	for !s.last && len(s.data) < fileframe.SegmentSize {
		if len(s.data) > 0 { // a small file needs no whole segment
			s.data = slices.Grow(s.data, fileframe.SegmentSize-len(s.data))
		}
		s.data = slices.Grow(s.data, fileframe.SealedChunkSize)
		n, last, err := u.plaintext.next(s.data[len(s.data):][:fileframe.ChunkSize])
		if err != nil {
			return nil, fmt.Errorf("files: cannot read the content: %w", err)
		}
		s.data, s.last = s.data[:len(s.data)+n+fileframe.TagSize], last
	}
	return s, nil
}

func (u *upload) create(ctx context.Context) error {
	request := fileframe.Request{Op: fileframe.Create, File: u.ref.Token}
	if size, known := u.plaintext.expectedSize(); known {
		request.Size = fileframe.SealedSize(size)
	}
	_, err := u.relay.ask(ctx, request)
	u.created = err == nil || ctx.Err() != nil
	return err
}

// store seals a segment and sends it.
func (u *upload) store(ctx context.Context, s *segment) error {
	for chunk := range slices.Chunk(s.data, fileframe.SealedChunkSize) {
		i, text := len(s.digests), chunk[:len(chunk)-fileframe.TagSize]
		s.digests = append(s.digests, sha256.Sum256(text))
		last := s.last && (i+1)*fileframe.SealedChunkSize >= len(s.data)
		u.aead.Seal(text[:0], nonce(s.index*fileframe.SegmentChunks+int64(i), last), text, nil)
	}
	request := &fileframe.Request{Op: fileframe.Segment, File: u.ref.Token, Offset: s.index * fileframe.SegmentSize, Length: len(s.data)}
	return u.relay.do(ctx, func(ctx context.Context, c *conn) error { return c.store(ctx, request, s.data) })
}

func (u *upload) finish(ctx context.Context, o *Options) error {
	u.ref.Size = u.plaintext.size
	request := fileframe.Request{Op: fileframe.Finish, File: u.ref.Token, Size: fileframe.SealedSize(u.ref.Size)}
	if o.TTL > 0 {
		request.TTL = int64((o.TTL-1)/time.Second) + 1
	}
	var result []byte
	err := u.relay.do(ctx, func(ctx context.Context, c *conn) (err error) {
		request.Op = fileframe.Finish // each connection may be to another node of a cluster, of another release
		if o.Link && slices.Contains(c.relay.Features, fileframe.PublicFeature) {
			request.Op = fileframe.FinishLink
		}
		result, err = c.ask(ctx, &request)
		return err
	})
	if err != nil {
		return err
	}
	if len(result) != 8 || binary.BigEndian.Uint64(result) > fileframe.MaxSize {
		return errReply
	}
	u.ref.Expires = int64(binary.BigEndian.Uint64(result))
	return nil
}

// erase undoes a failed upload, if that can be done quickly.
func (u *upload) erase(ctx context.Context) {
	if u.created && u.relay.connections.Current() != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		_, _ = u.relay.ask(ctx, fileframe.Request{Op: fileframe.Erase, File: u.ref.Token})
	}
}
