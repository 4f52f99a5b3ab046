// Package passwire has the names and formats of passes (spec guests.md), which the relay and the client share.
package passwire

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// Features of a relay's capabilities.
const (
	GuestsFeature = "guests" // the relay has the verbs below
	PassesFeature = "passes" // a pass that this session makes now would admit its holder

	ApplicantFeature = "applicant" // a pass has admitted this session, which may only ask to join
)

// The verbs of a link's maker.
const (
	PutVerb      = "put_passes"
	AddGuestVerb = "add_guest"
)

// MaxPasses is the most passes in one request.
const MaxPasses = 256

const tokenPrefix = "sotto-pass."

// Token returns the pass of the link with a secret, in the form in which it is presented.
func Token(relayKey [32]byte, secret [16]byte) string {
	pass := sha256.Sum256(slices.Concat([]byte(label.Pass), relayKey[:], secret[:]))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(pass[:])
}

// IsPass reports whether a token is meant as a pass.
func IsPass(token string) bool { return strings.HasPrefix(token, tokenPrefix) }

// ID returns the name under which a pass is registered. It does not reveal the pass.
func ID(token string) string {
	sum := sha256.Sum256([]byte(label.PassID + token))
	return hex.EncodeToString(sum[:16])
}

// The states of a pass. The last two are final.
const (
	Open    = "open"
	Ended   = "ended" // by a change of the group, which may turn out to have been a member's leaving
	UsedUp  = "used-up"
	Revoked = "revoked"
)

// A Pass is what a maker tells the relay of a link.
type Pass struct {
	ID      string `json:"id"`
	Expires int64  `json:"expires"` // Unix time
	State   string `json:"state"`
}

// A Request is a put_passes or an add_guest.
type Request struct {
	Verb   string `json:"t"`
	Passes []Pass `json:"passes,omitempty"`
	Pass   string `json:"pass,omitempty"` // an ID
	Key    string `json:"key,omitempty"`  // in hex
}

// Encode returns the body of the request.
func (r Request) Encode() []byte {
	body, _ := json.Marshal(r) // all its fields can be encoded
	return body
}

var errPasses = errors.New("invalid field: passes")

// DecodePasses returns the passes of a put_passes.
func DecodePasses(body []byte) ([]Pass, error) {
	var r Request
	err := json.Unmarshal(body, &r)
	if err != nil || len(r.Passes) > MaxPasses {
		return nil, errPasses
	}
	for _, p := range r.Passes {
		isKnownState := p.State == Open || p.State == Ended || p.State == UsedUp || p.State == Revoked
		if !isID(p.ID) || p.Expires <= 0 || !isKnownState {
			return nil, errPasses
		}
	}
	return r.Passes, nil
}

func isID(s string) bool { return len(s) == 32 && strings.Trim(s, "0123456789abcdef") == "" }
