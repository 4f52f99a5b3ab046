// Package files stores encrypted files at a relay, for attachments, for recipients who are absent, and for
// links. [Put] uploads a file and returns its reference, a short text that fits into a letter or an entry of
// a log. Whoever has the reference can [Open] the file, at the same relay, until it expires or is erased.
//
// Transfers stream with a few MiB of memory, continue after a reconnect, and leave room for the client's
// other traffic. They wait for a connection until their context is done. A refusal of the relay, such as for one
// of its limits, is a *client.RefusedError. The format is in docs/spec/files.md.
package files

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
)

var (
	// ErrNotFound means that the relay does not have the file, usually because it has expired or was erased.
	ErrNotFound = errors.New("files: not found")

	// ErrDamaged means that the file differs from what its reference says. What has been read must be discarded.
	ErrDamaged = errors.New("files: the file does not match its reference; it was damaged or altered, so ask for it again")

	// ErrUnsupported means that the relay stores no files. Test for it with [errors.Is]; the error has the relay's reason.
	ErrUnsupported = unsupported.New("files: the relay stores no files")

	// ErrOtherRelay means that the client is connected to another relay than the one that has the file.
	ErrOtherRelay = errors.New("files: the file is stored at another relay; connect to that one")
)

// A Ref is the reference of a stored file. It contains the file's key, so treat it like the content. In JSON it is
// the text of [Ref.String].
type Ref struct{ ref fileref.Ref }

// ParseRef decodes the text of a reference, or of a link that ends in one. It also finds one among other words, in quoted
// lines, or inside the URL of a mail checker, and refuses a text with several.
func ParseRef(text string) (Ref, error) {
	ref, err := fileref.Parse(text)
	if err != nil {
		return Ref{}, fmt.Errorf("files: %w", err)
	}
	return Ref{ref}, nil
}

// String returns the text that lets others read the file, but not erase it.
func (r Ref) String() string {
	r.ref.Token = Token{}
	return r.ref.Encode()
}

// StringWithToken is like String, but lets the reader erase the file too, if r has its token.
func (r Ref) StringWithToken() string { return r.ref.Encode() }

// MarshalText returns the text of String.
func (r Ref) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText is like ParseRef.
func (r *Ref) UnmarshalText(text []byte) (err error) {
	*r, err = ParseRef(string(text))
	return err
}

// Relay returns the key of the relay that has the file.
func (r Ref) Relay() crypto.PublicKey { return r.ref.Relay }

// Size returns the size of the content in bytes.
func (r Ref) Size() int64 { return r.ref.Size }

// Expires returns the time at which the relay deletes the file, as the relay announced it at the upload. A later
// upgrade of the relay may have extended the file's lifetime.
func (r Ref) Expires() time.Time { return time.Unix(r.ref.Expires, 0) }

// Token returns what erases the file. It is zero unless r comes from Put, or from the text of StringWithToken.
func (r Ref) Token() Token { return r.ref.Token }

// A Token is the secret that erases a file.
type Token [16]byte

// String returns 32 hexadecimal digits.
func (t Token) String() string { return hex.EncodeToString(t[:]) }

// ParseToken decodes the text of a token.
func ParseToken(text string) (Token, error) {
	b, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(b) != len(Token{}) {
		return Token{}, errors.New("files: invalid token: it must have 32 hexadecimal digits")
	}
	return Token(b), nil
}
