package service

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// An envelope is the raw content of a sealed letter (spec services.md, "Envelopes"):
//
//	marker ‖ version u8 ‖ length u16 ‖ head, in JSON ‖ body
const (
	envelopeMarker  = "sotto-envelope\x00"
	envelopeVersion = 1

	maxSubject = 255
)

var (
	errNoEnvelope    = errors.New("service: the letter is neither a request nor a job; Options.Other handles such letters")
	errNewerEnvelope = errors.New("service: the request or job needs a newer version of this package")
	errMalformed     = fmt.Errorf("service: invalid request or job: %w", crypto.ErrMalformed)
)

type head struct {
	Subject  string      `json:"subject"`
	Header   http.Header `json:"header,omitempty"`
	AnswerTo *address    `json:"answer_to,omitempty"` // nil for a job
}

// An address says where the answer to a request goes. Both parts are random.
type address struct {
	process [16]byte
	request [16]byte
}

func (a *address) MarshalText() ([]byte, error) {
	return hex.AppendEncode(nil, slices.Concat(a.process[:], a.request[:])), nil
}

func (a *address) UnmarshalText(text []byte) error {
	b, err := hex.AppendDecode(nil, text)
	if err != nil || len(b) != len(a.process)+len(a.request) {
		return errMalformed
	}
	a.process = [16]byte(b)
	a.request = [16]byte(b[len(a.process):])
	return nil
}

// serviceName returns the name under which a process listens for its answers.
func serviceName(process [16]byte) string { return "answers/" + hex.EncodeToString(process[:]) }

func checkSubject(subject string) error {
	if subject == "" || len(subject) > maxSubject || !utf8.ValidString(subject) {
		return fmt.Errorf("service: invalid subject: it must have 1 to %d bytes of UTF-8", maxSubject)
	}
	return nil
}

// headerName matches a valid HTTP field name.
var headerName = regexp.MustCompile("^[0-9A-Za-z!#$%&'*+.^_`|~-]+$")

func (h *head) check() error {
	for name, values := range h.Header {
		if !headerName.MatchString(name) {
			return fmt.Errorf("service: invalid header name %q: use letters, digits and hyphens, as in HTTP", name)
		}
		for _, value := range values {
			if !utf8.ValidString(value) || strings.ContainsAny(value, "\x00\r\n") {
				return fmt.Errorf("service: invalid value of the header %s: it must be UTF-8 without line breaks and NUL", name)
			}
		}
	}
	return checkSubject(h.Subject)
}

func encodeEnvelope(h head, body []byte) ([]byte, error) {
	if err := h.check(); err != nil {
		return nil, err
	}
	text, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	if len(text) > math.MaxUint16 {
		return nil, fmt.Errorf("service: the headers take %d bytes, but the limit is 64 KiB; use the body", len(text))
	}
	start := binary.BigEndian.AppendUint16(append([]byte(envelopeMarker), envelopeVersion), uint16(len(text)))
	return slices.Concat(start, text, body), nil
}

// decodeEnvelope splits an envelope into its head and body. The head's Header is never nil, and its names are canonical.
func decodeEnvelope(data []byte) (h head, body []byte, err error) {
	rest, ok := bytes.CutPrefix(data, []byte(envelopeMarker))
	switch {
	case !ok:
		return head{}, nil, errNoEnvelope
	case len(rest) > 0 && rest[0] != envelopeVersion:
		return head{}, nil, errNewerEnvelope
	case len(rest) < 3:
		return head{}, nil, errMalformed
	}
	length := int(binary.BigEndian.Uint16(rest[1:]))
	rest = rest[3:]
	if len(rest) < length {
		return head{}, nil, errMalformed
	}
	h, ok = decodeHead(rest[:length])
	if !ok {
		return head{}, nil, errMalformed
	}
	return h, rest[length:], nil
}

// decodeHead decodes a head by way of a map, because encoding/json matches the fields of a struct case-insensitively.
func decodeHead(text []byte) (h head, ok bool) {
	var fields map[string]json.RawMessage
	if !utf8.Valid(text) || json.Unmarshal(text, &fields) != nil {
		return head{}, false
	}
	decode := func(name string, v any) bool { return fields[name] == nil || json.Unmarshal(fields[name], v) == nil }
	var header map[string][]*string
	if !decode("subject", &h.Subject) || !decode("header", &header) || !decode("answer_to", &h.AnswerTo) {
		return head{}, false
	}
	h.Header = make(http.Header, len(header))
	for name, values := range header {
		if !headerName.MatchString(name) || slices.Contains(values, nil) {
			return head{}, false
		}
		for _, value := range values {
			h.Header.Add(name, *value)
		}
	}
	return h, h.check() == nil
}

// Parse returns the request or job that a letter contains, for example a letter from [client.Client.DeadLetters]. The
// result's Body shares memory with l.Data.
func Parse(l *client.Letter) (*Request, error) {
	r, _, err := parse(l)
	return r, err
}

func parse(l *client.Letter) (r *Request, answerTo *address, err error) {
	if l.Type != crypto.Raw || l.Protection != client.ProtectionSealed {
		return nil, nil, errNoEnvelope
	}
	h, body, err := decodeEnvelope(l.Data)
	if err != nil {
		return nil, nil, err
	}
	if h.AnswerTo != nil && l.Deadline.IsZero() {
		return nil, nil, errMalformed
	}
	r = &Request{From: l.From, Subject: h.Subject, Header: h.Header, Body: body, ID: l.ID, Attempt: l.Attempt}
	return r, h.AnswerTo, nil
}
