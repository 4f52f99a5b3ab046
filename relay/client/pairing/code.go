package pairing

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wordlist"
)

// A Code is what the inviter tells the joiner, such as 4821-harbor-corn@relay.example.org. Its words
// are secret until it has been redeemed.
type Code struct {
	// Relay is the URL of the relay at which the inviter waits, or empty if the code names none. The
	// joiner connects there before it calls [Join]. The inviter has chosen it, so send it no token.
	Relay string

	number uint32
	words  [2]string
}

const (
	minNumber, maxNumber = 1000, 9999 // These bound the number in a new code.
	maxDigits            = 9
	minPrefix            = 4 // the letters that identify a word
	maxWordLength        = 32
)

func newCode() Code {
	var random [8]byte
	_, _ = rand.Read(random[:]) // it never fails
	bits, list := binary.BigEndian.Uint64(random[:]), wordlist.All()
	return Code{
		number: minNumber + uint32(bits>>32)%(maxNumber-minNumber+1),
		words:  [2]string{list[bits&0x7ff], list[bits>>11&0x7ff]},
	}
}

var errNotACode = errors.New("pairing: invalid code; expected a number and two words, such as 4821-harbor-corn")

// ParseCode reads a code as a person may type it: in any case, with spaces for dashes, and with only
// the first four letters of a word. If a word is not on the list, the error suggests the nearest one.
// ParseCode does not use the network, so a mistake that it finds does not use up the code.
func ParseCode(s string) (Code, error) {
	short, relay, hasRelay := strings.Cut(input.Token(strings.TrimRight(input.Trim(s), ".,")), "@") // it may end a sentence
	parts := strings.FieldsFunc(strings.ToLower(short), func(r rune) bool {
		return input.IsSpace(r) || unicode.Is(unicode.Dash, r)
	})
	if len(parts) != 3 || len(parts[0]) > maxDigits {
		return Code{}, errNotACode
	}
	number, err := strconv.ParseUint(parts[0], 10, 32)
	if err != nil {
		return Code{}, errNotACode
	}
	c := Code{number: uint32(number)}
	for i := range c.words {
		if c.words[i], err = parseWord(parts[1+i]); err != nil {
			return Code{}, err
		}
	}
	if hasRelay {
		u, err := parseRelay(relay)
		if err != nil {
			return Code{}, fmt.Errorf("pairing: invalid relay after the @ of the code: %w", err)
		}
		c.Relay = u.String()
	}
	return c, nil
}

func parseWord(s string) (string, error) {
	list := wordlist.All()
	switch i, found := slices.BinarySearch(list, s); {
	case found, len(s) >= minPrefix && i < len(list) && strings.HasPrefix(list[i], s):
		return list[i], nil
	case len(s) > maxWordLength:
		return "", errNotACode
	}
	return "", fmt.Errorf("pairing: codes do not contain the word %q; did you mean %q?", s, input.Nearest(s, list))
}

var brackets = strings.NewReplacer("%5B", "[", "%5b", "[", "%5D", "]", "%5d", "]")

// parseRelay is like input.URL, but a host name without scheme or port means wss.
func parseRelay(s string) (*url.URL, error) {
	s = brackets.Replace(input.Trim(s))
	u, err := input.URL(s)
	if err != nil && !strings.Contains(s, ":") {
		if secure, err := input.URL("wss://" + s); err == nil {
			return secure, nil
		}
	}
	return u, err
}

// String returns the code in a form that no shell interprets. It leaves out the query of the relay's
// URL, which may contain a token.
func (c Code) String() string {
	short := fmt.Sprintf("%d-%s", c.number, c.password())
	u, err := parseRelay(c.Relay)
	if err != nil {
		return short
	}
	u.RawQuery, u.ForceQuery, u.Fragment = "", false, ""
	relay := u.String()
	_, bare, _ := strings.Cut(relay, "://")
	if implied, err := parseRelay(bare); err == nil && implied.String() == relay {
		relay = bare
	}
	return short + "@" + escapeForShells(relay)
}

func (c Code) password() string { return c.words[0] + "-" + c.words[1] }

func escapeForShells(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("._:/%-", c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}
