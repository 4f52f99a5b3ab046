package httpconn

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
)

// ParseToken reads a token as people paste it: with surrounding space, quotes or a newline, as part of an
// Authorization header, or with a label, a URL or a comment. It returns "" for blank text.
func ParseToken(text string) (string, error) {
	words := input.Fields(input.Token(text))
	if len(words) == 0 {
		return "", nil
	}
	for _, prefix := range []string{"Authorization:", "Bearer"} {
		if len(words) > 0 && strings.EqualFold(words[0], prefix) {
			words = words[1:]
		}
	}
	token := input.Token(strings.Join(words, " "))
	if len(words) > 1 {
		token = cmp.Or(input.TokenInNote(input.Token(text)), token)
	}
	switch {
	case input.HasIdentity(token):
		return "", errors.New("that is an identity or its recovery key, which no relay may get; give the relay's access token")
	case token == "":
		return "", errors.New("the token itself is missing after its prefix")
	case strings.ContainsFunc(token, input.IsSpace):
		return "", errors.New("the token contains a space or a line break; give one token, on one line")
	case strings.ContainsFunc(token, isControl):
		return "", errors.New("the token contains a control character; copy it again")
	}
	return token, nil
}

// ParseHeader reads a header line of the form "Name: value". The name is returned in canonical form.
func ParseHeader(line string) (name, value string, err error) {
	name, value, found := strings.Cut(input.Unquote(line), ":")
	name, value = http.CanonicalHeaderKey(input.Trim(name)), input.Trim(value)
	if !found || value == "" {
		return "", "", errors.New("a header must have the form 'Name: value'")
	}
	return name, value, checkHeader(name, value)
}

// CheckHeaders returns a copy of h with canonical names, or an error if a client cannot send it.
func CheckHeaders(h http.Header) (http.Header, error) {
	checked := make(http.Header, len(h))
	for name, values := range h {
		for _, value := range values {
			if err := checkHeader(http.CanonicalHeaderKey(name), value); err != nil {
				return nil, err
			}
			checked.Add(name, value)
		}
	}
	return checked, nil
}

func checkHeader(name, value string) error {
	switch {
	case name == "" || strings.ContainsFunc(name, isNotInName):
		return errors.New("a header's name must consist of letters, digits and hyphens")
	case strings.ContainsFunc(value, isControl):
		return errors.New("a header's value must not contain a line break or another control character")
	}
	switch name {
	case "Connection", "Upgrade", "Content-Length", "Transfer-Encoding",
		"Sec-Websocket-Key", "Sec-Websocket-Version", "Sec-Websocket-Extensions":
		return fmt.Errorf("the header %s is set by the client itself; leave it out", name)
	}
	return nil
}

func isControl(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }

// isNotInName reports whether RFC 9110 forbids r in a field name.
func isNotInName(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r)
}
