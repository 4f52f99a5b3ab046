package handshake

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

// A FileTrust is a TrustStore in a file of one line per relay: address, space, key in 64 hexadecimal
// digits. The file has mode 0600 and is replaced as a whole, so a reader never sees half of it. A
// missing file counts as empty. The file is read at every call, so an operator can delete a line to
// forget a relay.
//
// Blank lines and comments that start with # are allowed. Any other line is an error that names the
// file, and nothing of the file is used: skipping the line would trust whoever is at that address
// next. If lines have different keys for one relay, under any spelling of its URL, calls for that
// relay fail. A relay without a line of its own gets the key from a line whose address differs only in
// surrounding punctuation, a query or a missing scheme.
type FileTrust struct{ file files.Pins }

// NewFileTrust returns a FileTrust at path, in a directory that exists. One
// process at a time may remember keys in one file, through one FileTrust.
func NewFileTrust(path string) *FileTrust {
	return &FileTrust{files.Pins{Path: path, MaxBytes: maxTrustFile, Label: "handshake: reading known relays"}}
}

// Lookup implements TrustStore.
func (t *FileTrust) Lookup(address string) (crypto.PublicKey, bool, error) {
	text, err := t.file.Read()
	if err != nil {
		return crypto.PublicKey{}, false, err
	}
	return t.find(text, address)
}

// Remember implements TrustStore. When it returns nil the key is in the file.
func (t *FileTrust) Remember(address string, key crypto.PublicKey) error {
	if err := checkAddress(address); err != nil {
		return err
	}
	return t.file.Update(func(text string) (string, error) {
		switch old, ok, err := t.find(text, address); {
		case err != nil:
			return "", err
		case ok:
			return text, sameKey(old, key)
		}
		return fmt.Sprintf("%s%s %v\n", text, address, key), nil
	})
}

const maxTrustFile = 64 << 20 // bytes

// A pin is the key on a line of the file.
type pin struct {
	line int
	key  crypto.PublicKey
}

// find checks every line of text and returns the key for address.
func (t *FileTrust) find(text, address string) (_ crypto.PublicKey, ok bool, _ error) {
	canonical := input.CanonicalURL(address)
	var own, similar []pin
	for i, line := range strings.Split(text, "\n") {
		// The line that Remember wrote applies even if the address looks like a comment, or has
		// characters that parseTrustLine removes.
		exact := address != "" && strings.HasPrefix(line, address+" ")
		if !exact && input.StripComment(line) == "" {
			continue
		}
		switch name, key, err := parseTrustLine(line); {
		case err != nil:
			return crypto.PublicKey{}, false, fmt.Errorf("handshake: %s:%d: %w; each line must have a relay's URL, a space and its key", t.file.Path, i+1, err)
		case exact || input.CanonicalURL(name) == canonical || input.CanonicalURL(withoutSeparator(name)) == canonical:
			own = append(own, pin{i + 1, key})
		case resembles(name, canonical):
			similar = append(similar, pin{i + 1, key})
		}
	}
	if own == nil {
		own = similar
	}
	if own == nil {
		return crypto.PublicKey{}, false, nil
	}
	for _, other := range own {
		if other.key != own[0].key {
			return crypto.PublicKey{}, false, fmt.Errorf("handshake: %s: lines %d and %d have different keys for the same relay; ask its operator which key is right, and remove the other line", t.file.Path, own[0].line, other.line)
		}
	}
	return own[0].key, true, nil
}

// withoutSeparator returns the URL of a line that was typed as "URL, KEY" or "URL: KEY".
func withoutSeparator(name string) string {
	trimmed := strings.TrimRight(name, ",;:")
	if _, err := input.URL(trimmed); err != nil {
		return name
	}
	return trimmed
}

// resembles reports whether name is the URL canonical with punctuation around it, with a query, or
// without its scheme. Ignoring such a line would accept any key as a first contact.
func resembles(name, canonical string) bool {
	scheme, _, isURL := strings.Cut(canonical, "://")
	isPunctuation := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	name, _, _ = strings.Cut(name, "?")
	if !strings.Contains(name, "://") {
		name = scheme + "://" + name
	}
	name = strings.TrimFunc(name, isPunctuation)
	if strings.Count(name, "[") > strings.Count(name, "]") {
		name += "]" // of an IPv6 address
	}
	return isURL && input.CanonicalURL(name) == canonical
}

// parseTrustLine parses a line that is not blank.
func parseTrustLine(line string) (string, crypto.PublicKey, error) {
	if trimmed := input.Trim(line); strings.ContainsFunc(trimmed, unicode.IsSpace) {
		line = trimmed
	} else {
		line = strings.TrimSpace(line) // the address may consist of invisible characters
	}
	end := strings.IndexFunc(line, unicode.IsSpace)
	if end < 0 {
		return "", crypto.PublicKey{}, errors.New("the URL or the key is missing")
	}
	address := line[:end]
	digits, _, _ := strings.Cut(line[end:], "#")
	key, err := input.Key(digits)
	if err != nil {
		return "", key, err
	}
	return address, key, checkAddress(address)
}

// checkAddress refuses an address that would not be one word in a line.
func checkAddress(address string) error {
	if address == "" || !utf8.ValidString(address) || strings.ContainsFunc(address, notInAddress) {
		return fmt.Errorf("invalid relay address %q: it must be non-empty UTF-8 without spaces or control characters", address)
	}
	return nil
}

func notInAddress(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
