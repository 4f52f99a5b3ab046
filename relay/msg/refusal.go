package msg

import (
	"fmt"
	"time"
)

// A Code is the reason for a refusal. Numbers and names are defined in docs/spec/native.md.
// Each dialect maps them to its own wire format.
type Code uint16

// Codes.
const (
	CodeNone Code = iota
	CodeMalformed
	CodeUnsupportedVersion
	CodeNotAuthenticated
	CodeBadSignature
	CodeSpoofedSender
	CodeTooLarge
	CodeRateLimited
	CodeOverloaded
	CodeQuota
	CodeInboxFull
	CodeStorageFull
	CodeNotHere
	CodeNotInRoom
	CodeInvalidTopic
	CodeInvalidFilter
	CodeRetainedFull
	CodeDenied
	CodeReplaced
	CodeGoingAway
	CodeHopLimit
	CodeNotFound
	CodeUnknownVerb
	CodeExpired
	CodeInternal
)

var codeNames = [...]string{
	CodeNone: "none", CodeMalformed: "malformed", CodeUnsupportedVersion: "unsupported-version",
	CodeNotAuthenticated: "not-authenticated", CodeBadSignature: "bad-signature",
	CodeSpoofedSender: "spoofed-sender", CodeTooLarge: "too-large", CodeRateLimited: "rate-limited",
	CodeOverloaded: "overloaded", CodeQuota: "quota", CodeInboxFull: "inbox-full",
	CodeStorageFull: "storage-full", CodeNotHere: "not-here", CodeNotInRoom: "not-in-room",
	CodeInvalidTopic: "invalid-topic", CodeInvalidFilter: "invalid-filter",
	CodeRetainedFull: "retained-full", CodeDenied: "denied", CodeReplaced: "replaced",
	CodeGoingAway: "going-away", CodeHopLimit: "hop-limit", CodeNotFound: "not-found",
	CodeUnknownVerb: "unknown-verb", CodeExpired: "expired", CodeInternal: "internal",
}

// String returns the name of the code, such as "rate-limited".
func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return fmt.Sprintf("code-%d", uint16(c))
}

// A Refusal is an error that can be reported to an untrusted peer, as a code and a fixed
// sentence. Details belong in Err, which is logged but never sent.
type Refusal struct {
	Code       Code
	Reason     string        // a fixed sentence of at most 123 bytes; defaults to the name of Code
	Close      uint16        // WebSocket close code; if zero, it is derived from Code
	RetryAfter time.Duration // suggested delay before a retry; zero if unspecified
	Err        error         // the underlying error, if any
}

func (r *Refusal) Error() string {
	if r.Err != nil {
		return fmt.Sprintf("%s: %v", r.Sentence(), r.Err)
	}
	return r.Sentence()
}

// Unwrap returns Err.
func (r *Refusal) Unwrap() error { return r.Err }

// Sentence returns the text for the peer: Reason or, if that is empty, the name of Code.
func (r *Refusal) Sentence() string {
	if r.Reason != "" {
		return r.Reason
	}
	return r.Code.String()
}
