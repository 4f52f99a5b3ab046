package client

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// Errors that end a file transfer. I/O errors, context errors and the errors of [Client.Send]
// can end one too. ErrFileRefused and ErrFileCancelled come together with another of them if the
// other side has said why, so test for them with errors.Is.
var (
	// ErrFileRefused means that the recipient declined the file. Only the first part was sent.
	ErrFileRefused = transfer.ErrRefused

	// ErrFileCancelled means that the other side has ended the transfer.
	ErrFileCancelled = transfer.ErrCancelled

	// ErrFileStalled means that the transfer has made no progress for too long.
	ErrFileStalled = transfer.ErrStalled

	// ErrFileDamaged means that the parts received are inconsistent, or do not match the
	// announced size or hash.
	ErrFileDamaged = transfer.ErrDamaged

	// ErrFileChanged means that the sender's file changed during the transfer. The recipient also
	// gets it if the sender could no longer read the file.
	ErrFileChanged = transfer.ErrChanged

	// ErrFileDiskFull and ErrFileUnwritable tell the sender why the recipient could not save the
	// file. The recipient gets the I/O error, or ErrFileDiskFull if it has found out in advance.
	ErrFileDiskFull   = transfer.ErrDiskFull
	ErrFileUnwritable = transfer.ErrUnwritable

	// ErrFileContact means that the recipient is in Config.Contacts, and so does not support
	// file transfers. Send a [File] instead.
	ErrFileContact = errors.New("client: this contact cannot receive large files")

	// ErrFileContent means that a FileSource has no Content.
	ErrFileContent = errors.New("client: FileSource needs a Content and a valid Size")

	// ErrFileRoom means that a file was refused without calling Accept, because the
	// FilePolicy's limit on concurrent transfers was reached.
	ErrFileRoom = transfer.ErrTooMany

	// ErrFileTransfer means that a transfer with the same ID and recipient is in progress.
	ErrFileTransfer = transfer.ErrDuplicate
)

const defaultFilesPerSender = 4

// A FilePolicy decides which file transfers a Client accepts. Until Accept agrees, an offer
// takes only the memory for its first part. The policy does not apply to a [File], which
// arrives as a Letter.
type FilePolicy struct {
	// Accept returns the directory in which to save a file, or an error to refuse it. Of that
	// error, the sender learns only whether it is about a limit, a full disk or other I/O. Each call
	// runs on its own goroutine and may block, for example to ask the user. ctx is cancelled when the
	// offer or the Client ends, and Client.Close waits for the call. If Accept is nil, all files are
	// refused. See SaveTo.
	//
	// ErrLater refuses the file too, but if its sender has left it at the relay (see
	// [Client.SendOrStoreFile]), it stays there and is offered again after the next login.
	// So does a file that cannot be written; one that waits for disk space is fetched when there is some.
	//
	// The data is written to a hidden file in the directory. If size and SHA-256 match the
	// offer, that file gets the offered name, or a numbered variant if the name is taken. No
	// file is overwritten.
	Accept func(ctx context.Context, offer FileOffer) (dir string, err error)

	// Event, if not nil, reports the progress and the result of each transfer, and each refused offer,
	// of which anybody can cause any number. It runs on the goroutine that writes files, so it must
	// return quickly, and must not wait for a transfer or a channel, or call Close. To process the
	// files that have arrived, use [Client.ReceivedFiles].
	Event func(FileEvent)

	// Transfers and PerSender limit concurrent incoming transfers, in total and per sender.
	// The defaults are 16 and 4. Further offers are refused, with ErrFileRoom in the event. A
	// transfer counts from the call of Accept until it completes or fails. So unless Known is
	// set, a few strangers can occupy all slots if Accept agrees to their files or blocks on
	// them. An accepted transfer that has made no progress for two minutes fails with
	// ErrFileStalled if any sender needs its slot. One whose sender restarts and offers the same
	// file again fails with ErrFileCancelled, and the new one continues where it ended.
	Transfers, PerSender int

	// Known, if not nil, reports whether a sender is trusted. All other senders together may
	// use at most half of Transfers. It is called for each offer on the goroutine that writes
	// files, and must return quickly.
	Known func(crypto.PublicKey) bool

	// Idle is how long a transfer may go without progress before it fails and its hidden file
	// is removed. The default is 24 hours.
	Idle time.Duration

	// DiscardUnsaved deletes a file that cannot be written from the relay, instead of leaving it there.
	DiscardUnsaved bool
}

// A FileOffer describes a file that a peer wants to send. From is authenticated; Transfer,
// Name and Size are chosen by the sender.
type FileOffer struct {
	From     crypto.PublicKey
	Transfer [16]byte // the ID of the transfer
	Name     string   // safe to join to a directory on this system
	Size     int64    // in bytes

	// Stored reports that the sender may have left the file at the relay, where ErrLater keeps it.
	Stored bool

	// Underway is the number of bytes still to be written for other transfers, including
	// undecided offers. It is set only for Accept.
	Underway int64

	// Time is that of the offer, as in [Letter].
	Time time.Time
}

// A FileEvent reports the progress of an incoming file. The final event of a transfer has
// either Path or Err set. If a file stays at the relay and its sender withdraws it later, one more
// event follows, with ErrFileCancelled.
type FileEvent struct {
	FileOffer
	Done int64  // bytes written so far
	Path string // path of the complete, verified file
	Err  error  // why the transfer failed; may be the error of Accept, and wraps ErrLater if it stays at the relay
}

func (p *FilePolicy) accepts() bool { return p != nil && p.Accept != nil }

// toTransfer converts a policy, which may be nil, and fills in the defaults.
func (p *FilePolicy) toTransfer(saved *savedFiles) transfer.Policy {
	var own FilePolicy
	if p != nil {
		own = *p
	}
	t := transfer.Policy{
		Transfers: own.Transfers, PerSender: own.PerSender, Known: own.Known, Idle: own.Idle, DiscardUnsaved: own.DiscardUnsaved,
		Accept: func(ctx context.Context, o transfer.Offer) (string, error) {
			if own.Accept == nil {
				return "", ErrFileRefused
			}
			return own.Accept(ctx, FileOffer(o))
		},
		Event: func(e transfer.Event) {
			event := FileEvent{FileOffer(e.Offer), e.Done, e.Path, e.Err}
			if e.Path != "" {
				saved.add(event)
			}
			if own.Event != nil {
				own.Event(event)
			}
		},
	}
	defaults.Fill(&t.Transfers, 16)
	defaults.Fill(&t.PerSender, defaultFilesPerSender)
	defaults.Fill(&t.Idle, 24*time.Hour)
	return t
}

// CancelFile cancels an incoming transfer or offer, asynchronously. Its final event has
// ErrFileRefused, and the sender's SendFile fails. It does nothing if the transfer has already
// ended.
func (c *Client) CancelFile(from crypto.PublicKey, transfer [16]byte) {
	c.files.Cancel(from, transfer)
}
