package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// A Letter is an incoming message that has been decrypted and verified to the extent that
// Protection indicates. The application may keep and modify it.
type Letter struct {
	From crypto.PublicKey // the sender; Protection says whether it is authenticated
	ID   [16]byte         // set by the sender, or by the relay for a v1 sender; zero in a legacy session

	Type crypto.ContentType // Raw, Text, JSON or File
	Name string             // Name is the name of a File. It is safe to join to a directory on this system.
	Data []byte

	Protection Protection
	Suite      crypto.Suite // zero unless sealed; only crypto.SuiteXWing is post-quantum

	// Time is when the relay accepted the letter, if the letter has waited at the relay. Otherwise it is when the
	// letter arrived. It is never later than the arrival. A time from the relay cannot be verified.
	Time time.Time

	// Deadline is that of the sender's option [Deadline], or zero. It had not passed when the letter was handed over.
	Deadline time.Time

	// Attempt is how often this Client has passed the letter to the application, starting at 1; see [RetryAfter]. The
	// count is kept in memory, survives reconnects, and starts again after [ErrLater]. In a pool, the relay counts
	// the attempts of all workers. The attempts at one letter may share the bytes of Data.
	Attempt int

	// Cause says why a letter of [Client.DeadLetters] is dead: [ErrAttempts], [ErrUnreadable], [ErrNotSealed] or
	// transport.ErrTooLarge. It is nil for other letters.
	Cause error

	deadSeq uint64 // its number among the dead jobs, or zero
}

// letterTime returns the Time of a letter that has waited since a time in ms, or zero if it has not.
func letterTime(since int64, now time.Time) time.Time {
	if since <= 0 || since > now.UnixMilli() {
		return now
	}
	return time.UnixMilli(since)
}

// Text returns Data as a string. It is UTF-8 if Type is crypto.Text.
func (l *Letter) Text() string { return string(l.Data) }

// JSON unmarshals Data into v, as encoding/json does.
func (l *Letter) JSON(v any) error { return json.Unmarshal(l.Data, v) }

// A Protection says how the sender protected a message. Higher values are stronger.
type Protection uint8

const (
	// ProtectionClear (DATA) means no protection. Relays could read and modify the message and
	// forge From. Its Type is always Raw.
	ProtectionClear = Protection(e2ee.Clear)

	// ProtectionUnsigned (SIGNED_DATA of 32 bytes in the old layout) is no better than
	// ProtectionClear, because the signature could come from a v1 handshake.
	ProtectionUnsigned = Protection(e2ee.Unsigned)

	// ProtectionLegacy (SIGNED_DATA in the old layout) means that From signed the content, but
	// not the recipient. Relays could read it.
	ProtectionLegacy = Protection(e2ee.Legacy)

	// ProtectionSigned (SIGNED_DATA) means that From signed both content and recipient. Relays
	// could read it.
	ProtectionSigned = Protection(e2ee.Signed)

	// ProtectionEncrypted (ENCRYPTED_DATA) means that the message was encrypted to us. From
	// signed the ciphertext, but could have copied it from somebody else.
	ProtectionEncrypted = Protection(e2ee.Encrypted)

	// ProtectionSealed (SEALED) means that From encrypted and signed the message, and that it
	// is bound to the sender, the recipient and the ID.
	ProtectionSealed = Protection(e2ee.Sealed)
)

// String returns "clear", "unsigned", "legacy", "signed", "encrypted" or "sealed".
func (p Protection) String() string {
	switch p {
	case ProtectionUnsigned:
		return "unsigned"
	case ProtectionLegacy:
		return "legacy"
	case ProtectionSigned:
		return "signed"
	case ProtectionEncrypted:
		return "encrypted"
	case ProtectionSealed:
		return "sealed"
	}
	return "clear"
}

var (
	errContentType = fmt.Errorf("%w: its content type needs a newer version", ErrUnreadable)
	errUnkept      = errors.New("client: received a file part that is ephemeral or has no ID")
	errNoRoom      = errors.New("client: no room for the message because too many letters are unread")
)

// isLetter says whether frames of this type carry a letter.
func isLetter(t frame.Type) bool {
	switch t {
	case frame.TypeData, frame.TypeSignedData, frame.TypeEncryptedData, frame.TypeSealed:
		return true
	}
	return false
}

// openLetter returns the letter in a frame for which isLetter holds, and the letter's receipt token if it has one.
// The letter shares no memory with the frame.
func openLetter(keys *e2ee.Keyring, f *frame.Brep, sent time.Time) (*Letter, crypto.ReceiptToken, error) {
	opened, err := keys.Open(f, sent)
	c := opened.Content
	var deadline time.Time
	if err == nil && c.Type == deadlineType {
		c, deadline, err = unwrapDeadline(c.Data)
	}
	switch {
	case err != nil:
		return nil, crypto.ReceiptToken{}, err
	case c.Type > invite.ContentType: // only SEALED can carry the types above File
		return nil, crypto.ReceiptToken{}, errContentType
	}
	l := &Letter{From: f.Sender, ID: f.ID, Type: c.Type, Data: c.Data, Protection: Protection(opened.Protection), Time: sent}
	l.Deadline = deadline
	if f.Type == frame.TypeSealed {
		head, _ := frame.DecodeSealed(f.Payload) // Open has checked it
		l.Suite = crypto.Suite(head.Suite)
	}
	if c.Type == crypto.File {
		l.Name = files.LocalName(c.Name)
	}
	return l, opened.Token, nil
}

// admits reports whether a letter that has been opened is protected well enough to be acted on.
func (c *Config) admits(l *Letter, inLegacySession bool) bool {
	switch {
	case l.Protection == ProtectionSealed:
		return true
	case c.SealedOnly:
		return false
	case c.AcceptUnsealed, inLegacySession:
		return true
	case l.Protection <= ProtectionUnsigned: // From is not authenticated
		return false
	}
	_, isContact := c.Contacts(l.From)
	return isContact
}

// openPushed returns the letter in the frame of a push, or nil unless that is valid and meant for the application.
func openPushed(cfg *Config, keys *e2ee.Keyring, f *frame.Brep) *Letter {
	if !isLetter(f.Type) {
		return nil
	}
	l, _, err := openLetter(keys, f, time.Now())
	if err != nil || l.Type > crypto.File || !cfg.admits(l, false) || inbound.IsLate(l.Deadline, cfg.Now()) {
		return nil
	}
	return l
}

// isFile reports whether a letter belongs to a file transfer, and is not for the application.
func isFile(l *Letter) bool { return l.Type == crypto.FilePart || l.Type == crypto.FileControl }
