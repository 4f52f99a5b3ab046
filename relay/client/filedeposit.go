package client

import (
	"context"
	"encoding/json"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// How long a receiver may be silent before its file is left at the relay (spec native.md, "Files
// for an absent recipient").
const (
	depositAfterOffer   = 3 * time.Second
	depositAfterSilence = 15 * time.Second
)

// SendOrStoreFile is like [Client.SendFile], but does not wait for a receiver that is offline or
// slow to answer. It then leaves the file in the receiver's inbox and returns Stored, or a
// [*RefusedError] if the inbox has no room. It returns Read if the receiver has saved the file. If
// the receiver refuses a stored file later, Trace.Revoked gets ErrDiscarded and the transfer ID.
// Other failures are reported for single parts, whose IDs share its first four bytes.
//
// A file that is larger than the relay's quota for one sender (InboxSenderBytes in
// [Client.Capabilities]) is sent as by SendFile, and so is any file at an older relay or for
// a receiver whose card was published by an older client.
func (c *Client) SendOrStoreFile(ctx context.Context, to crypto.PublicKey, f FileSource) (Status, error) {
	said, err := c.Capabilities(ctx)
	if err != nil {
		return Queued, err
	}
	var d *deposit
	quota := said.Limits.InboxSenderBytes
	sealedSize := f.Size + f.Size/25 // padding and headers add less than 4 %
	if throttles(said) && (quota == 0 || sealedSize <= quota) && c.takesStoredFiles(ctx, to) {
		d = new(deposit)
	}
	switch err := c.sendFile(ctx, to, f, d); {
	case err != nil:
		return Queued, err
	case d != nil && d.complete:
		return Stored, nil
	}
	return Read, nil
}

// takesStoredFiles reports whether a receiver can assemble a file that was left at the relay. One
// that has never logged in there is assumed to.
func (c *Client) takesStoredFiles(ctx context.Context, to crypto.PublicKey) bool {
	r, err := c.request(ctx, body("get_card", "key", to.String()))
	if err != nil {
		return isRefused(err, frame.CodeNotFound)
	}
	var answer struct {
		StoredFiles bool `json:"stored_files"`
	}
	return json.Unmarshal(r.Payload, &answer) == nil && answer.StoredFiles
}

// A deposit is the state of a transfer that may leave its file at the relay. Its methods can be
// called on nil.
type deposit struct {
	timer    <-chan time.Time // fires when the receiver has been silent for too long
	active   bool             // parts are sent without waiting for the receiver
	complete bool             // all of them are stored
}

func (d *deposit) isActive() bool { return d != nil && d.active }

func (d *deposit) startAfter(silence time.Duration) {
	if d != nil {
		d.active, d.timer = false, time.After(silence)
	}
}

func (d *deposit) due() <-chan time.Time {
	if d == nil {
		return nil
	}
	return d.timer
}

// depositLimit returns the last part that an active deposit may send. Parts go one at a time: the
// receiver needs them in order, so none may be stored after an earlier one was refused.
func (s *sending) depositLimit() int64 {
	if s.flying > 0 {
		return -1
	}
	s.progress(s.next)
	s.deposit.complete = s.next == s.layout.parts()
	return s.next
}
