package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A FileSource describes a file to send. If the content changes during the transfer, that fails
// with ErrFileChanged. Bytes that are appended beyond Size do no harm.
type FileSource struct {
	Name    string      // Name is a base name, without a directory.
	Size    int64       // Size is the exact size in bytes.
	Content io.ReaderAt // Content is required, even for an empty file.

	// Transfer is the ID of this transfer of this file to this recipient. If zero, a random ID
	// is used. Reusing an ID resumes an interrupted transfer, even after a restart of either
	// program.
	Transfer [16]byte

	// ReuseParts lets the relay recognise the parts that an interrupted SendOrStoreFile has left
	// there, so that they do not count against the quota twice. If it is set, Transfer may be used
	// again only after the Client has ended or crashed during the call, not after any other result.
	ReuseParts bool

	// Progress, if not nil, is called on SendFile's goroutine with the total number of bytes
	// that the receiver has written or, with SendOrStoreFile, the relay has stored, whenever that grows.
	Progress func(done int64)
}

// SendFile sends a file of any size in sealed parts. It returns nil once the receiver has
// verified the SHA-256 and saved the file under its final name. The content is read twice,
// first to compute the hash.
//
// SendFile sends one small part as an offer, and the rest after the receiver's [FilePolicy]
// has accepted it. It waits while the receiver is offline, resumes after reconnects, and
// returns ErrFileStalled after 7 days without progress. At most 16 parts of 256 KiB are in
// flight, so a slow receiver pauses the transfer and the relay does not buffer the whole file.
//
// If ctx is done or an error occurs, the transfer is cancelled at the receiver too. But if the
// Client ends or its program is killed, the receiver keeps the partial file for [FilePolicy].Idle, or
// until it needs the slot. If a later Client sends the same name and content meanwhile, it takes over
// that transfer, and a Go receiver resumes it. To resume after a restart of the receiver as well, set
// FileSource.Transfer.
func (c *Client) SendFile(ctx context.Context, to crypto.PublicKey, f FileSource) error {
	_, err := c.sendFile(ctx, to, f, false)
	return err
}

// SendFilePath is [Client.SendFile] for the regular file at path, which may be a symbolic link. The
// receiver learns only the last element of path. If the file changes its size, or its content in a part
// that has been hashed but not yet sent, the error wraps [ErrFileChanged].
//
// Of concurrent calls for one receiver, four run at a time, since a default [FilePolicy] refuses more.
func (c *Client) SendFilePath(ctx context.Context, to crypto.PublicKey, path string) error {
	release, err := c.turns.acquire(ctx, to)
	if err != nil {
		return err
	}
	defer release()
	info, err := os.Stat(path) // This comes before Open, which would wait for the writer of a named pipe.
	switch {
	case err != nil:
		return fmt.Errorf("client: cannot send the file: %w", err)
	case info.IsDir():
		return fmt.Errorf("client: cannot send %q, which is a directory; send its files, or an archive of it", path)
	case !info.Mode().IsRegular():
		return fmt.Errorf("client: cannot send %q, which is not a regular file; copy its content to one", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("client: cannot send the file: %w", err)
	}
	defer f.Close()
	return c.SendFile(ctx, to, FileSource{Name: info.Name(), Size: info.Size(), Content: wholeFile{f, info.Size()}})
}

// fileTurns limits the concurrent transfers to each receiver. Its zero value is ready for concurrent use.
type fileTurns struct {
	mu sync.Mutex
	to map[crypto.PublicKey]*fileQueue
}

type fileQueue struct {
	running chan struct{}
	callers int // callers counts the calls that are running or waiting.
}

// acquire waits for a turn. When the Client ends, the running transfers fail, and so the others follow.
func (t *fileTurns) acquire(ctx context.Context, to crypto.PublicKey) (release func(), err error) {
	t.mu.Lock()
	if t.to == nil {
		t.to = make(map[crypto.PublicKey]*fileQueue)
	}
	q := cmp.Or(t.to[to], &fileQueue{running: make(chan struct{}, defaultFilesPerSender)})
	t.to[to] = q
	q.callers++
	t.mu.Unlock()
	leave := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if q.callers--; q.callers == 0 {
			delete(t.to, to)
		}
	}
	select {
	case q.running <- struct{}{}:
		return func() { <-q.running; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}

// A wholeFile cannot be read once it is longer than size, so that its beginning is not taken for all of it.
type wholeFile struct {
	file *os.File
	size int64
}

func (f wholeFile) ReadAt(p []byte, offset int64) (int, error) {
	if n, _ := f.file.ReadAt(make([]byte, 1), f.size); n > 0 {
		return 0, fmt.Errorf("%w: it is longer than %d bytes", ErrFileChanged, f.size)
	}
	return f.file.ReadAt(p, offset)
}

// SendOrStoreFile is like [Client.SendFile], but does not wait for a receiver that is offline or
// slow to answer. It then leaves the file in the receiver's inbox and returns Stored, or a
// [*RefusedError] if the inbox has no room. It returns Read if the receiver has saved the file. If
// the receiver refuses a stored file later, Trace.Revoked gets ErrDiscarded and the transfer ID.
// Other failures are reported for single parts, whose IDs share its first four bytes.
//
// A file that is larger than the relay's quota for one sender (InboxSenderBytes in
// [Client.Capabilities]) is sent as by SendFile, and so is any file for a receiver whose card does
// not say that it takes stored files.
func (c *Client) SendOrStoreFile(ctx context.Context, to crypto.PublicKey, f FileSource) (Status, error) {
	said, err := c.Capabilities(ctx)
	if err != nil {
		return Queued, err
	}
	quota := said.Limits.InboxSenderBytes
	sealedSize := f.Size + f.Size/25 // Padding and headers add less than 4 %.
	mayStore := (quota == 0 || sealedSize <= quota) && c.directory.TakesStoredFiles(ctx, to)
	switch stored, err := c.sendFile(ctx, to, f, mayStore); {
	case err != nil:
		return Queued, err
	case stored:
		return Stored, nil
	}
	return Read, nil
}

// sendFile checks the arguments and sends a file. If mayStore is set, it may leave the file at
// the relay, and then returns stored.
func (c *Client) sendFile(ctx context.Context, to crypto.PublicKey, f FileSource, mayStore bool) (stored bool, err error) {
	if !c.work.Sends.Enter() {
		return false, ErrClosed
	}
	defer c.work.Sends.Leave()
	if _, manual := c.cfg.Contacts(to); manual {
		return false, ErrFileContact
	}
	f.Name = wireName(f.Name)
	switch {
	case f.Size < 0 || f.Size > filepart.MaxFileSize:
		return false, ErrTooLarge
	case !crypto.SafeFileName(f.Name):
		return false, fmt.Errorf("client: invalid file name: %w", crypto.ErrMalformed)
	case f.Content == nil:
		return false, ErrFileContent
	}
	if f.Transfer == [16]byte{} {
		f.Transfer = c.files.NewID()
	}
	defer c.consumer.in.BeginUpload()()
	stored, err = c.files.Send(ctx, to, transfer.Source(f), mayStore)
	if waited, ok := err.(*transfer.WaitError); ok && waited.Err == transfer.ErrStopped {
		waited.Err = c.Err()
	} else if err == transfer.ErrStopped {
		err = c.Err()
	}
	return stored, err
}
