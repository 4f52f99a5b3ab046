// Package invite has the formats and the decisions of invitation links (spec invitations.md). It does no I/O.
package invite

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// MaxText is the most bytes of a name or a URL.
const MaxText = 255

const (
	version      = 1
	flagApproval = 1
	headSize     = 1 + 32 + 32 + 16 + 32 + 16 + 4 + 1
	sumSize      = 4
)

// ErrInvalid is wrapped by the errors of ParseLink.
var ErrInvalid = errors.New("client: invalid invitation link")

var relayURL = regexp.MustCompile(`^((wss?|tcp|tls)://[!-~]+)?$`)

// A Secret proves that somebody has a link.
type Secret [16]byte

// ID returns the id of the secret's link.
func (s Secret) ID() [8]byte {
	sum := sha256.Sum256(append([]byte(label.Invitation), s[:]...))
	return [8]byte(sum[:])
}

// A Link is what a newcomer is given.
type Link struct {
	RelayKey, Owner, Maker crypto.PublicKey
	Group                  crypto.GroupID
	Secret                 Secret
	Expires                uint32 // in seconds since 1970
	Approval               bool
	Relay, Name            string
}

// IsName reports whether s can be the name of a group or a newcomer.
func IsName(s string) bool { return len(s) <= MaxText && utf8.ValidString(s) }

// IsRelay reports whether s can be the URL in a link.
func IsRelay(s string) bool { return len(s) <= MaxText && relayURL.MatchString(s) }

// encode returns the link without its checksum.
func (l *Link) encode() []byte {
	b := slices.Concat([]byte{version}, l.RelayKey[:], l.Owner[:], l.Group[:], l.Maker[:], l.Secret[:])
	b = binary.BigEndian.AppendUint32(b, l.Expires)
	b = append(b, flagIf(l.Approval, flagApproval))
	for _, s := range []string{l.Relay, l.Name} {
		b = append(append(b, byte(len(s))), s...)
	}
	return b
}

// Text returns the link as a URL of page, or as a bare value if that is empty. The name and the relay must be valid.
func (l *Link) Text(page string) string {
	b := l.encode()
	if page != "" {
		page += "#join="
	}
	sum := sha256.Sum256(b)
	return page + base64.RawURLEncoding.EncodeToString(append(b, sum[:sumSize]...))
}

// DrawSecret gives the link a new secret, with which its text ends in neither - nor _. All other fields must be set.
func (l *Link) DrawSecret() {
	for {
		_, _ = rand.Read(l.Secret[:]) // never fails
		if pasted.EndsSafely(l.Text("")) {
			return
		}
	}
}

// DemoPage returns the URL of a relay's demo, or "" if the relay's URL is not that of a WebSocket.
func DemoPage(relay string) string {
	rest, ok := strings.CutPrefix(relay, "ws")
	if !ok {
		return ""
	}
	return "http" + strings.TrimSuffix(strings.TrimSuffix(rest, "/"), "/brep") + "/demo/"
}

// ParseLink finds the result of Text in pasted text. Its errors do not quote the text.
func ParseLink(text string) (*Link, error) {
	damaged := fmt.Errorf("%w: it is incomplete or damaged; copy the whole link, or ask for a new one", ErrInvalid)
	found, err := pasted.Find(text, pasted.Invitation)
	switch {
	case err == pasted.ErrNoLink && (strings.Contains(text, "/") || strings.TrimSpace(text) == ""):
		return nil, fmt.Errorf("%w: it lacks the part that begins with #join=; copy the whole link", ErrInvalid)
	case err == pasted.ErrNoLink, err == pasted.ErrDamaged:
		return nil, damaged
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	b, _ := base64.RawURLEncoding.DecodeString(found.Value) // Find has verified it
	b = b[:len(b)-sumSize]
	if b[0] != version {
		return nil, fmt.Errorf("%w: it was made by a newer version; update this program", ErrInvalid)
	}
	l := decodeLink(b)
	if l == nil {
		return nil, damaged
	}
	return l, nil
}

// decodeLink is the inverse of encode. It returns nil for invalid input.
func decodeLink(b []byte) *Link {
	if len(b) < headSize || b[0] != version {
		return nil
	}
	l := &Link{
		RelayKey: crypto.PublicKey(b[1:]), Owner: crypto.PublicKey(b[33:]), Group: crypto.GroupID(b[65:]), Maker: crypto.PublicKey(b[81:]),
		Secret: Secret(b[113:]), Expires: binary.BigEndian.Uint32(b[129:]), Approval: b[133]&flagApproval != 0,
	}
	b = b[headSize:]
	for _, s := range []*string{&l.Relay, &l.Name} {
		if len(b) == 0 || len(b) <= int(b[0]) {
			return nil
		}
		*s, b = string(b[1:1+int(b[0])]), b[1+int(b[0]):]
	}
	if len(b) > 0 || !IsRelay(l.Relay) || !IsName(l.Name) || l.Owner.Check() != nil || l.Maker.Check() != nil {
		return nil
	}
	return l
}
