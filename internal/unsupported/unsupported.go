// Package unsupported makes the errors for features that a relay does not offer (spec native.md, "Unavailable
// features"). The SDK's unsupported.ts has the same texts.
package unsupported

import (
	"errors"
	"strconv"
)

// maxReason is how many bytes of a relay's reason are shown.
const maxReason = 300

// unknownCause stands in for the reason if the relay has given none.
const unknownCause = "that may be turned off, or the relay may need a newer version of sotto"

type featureError struct {
	problem string
	cause   string
	matches error
}

func (e *featureError) Error() string { return e.problem + "; " + e.cause }
func (e *featureError) Unwrap() error { return e.matches }

// New returns the sentinel error for a feature. It matches [errors.ErrUnsupported]. problem says what the relay does not do.
func New(problem string) error {
	return &featureError{problem: problem, cause: unknownCause, matches: errors.ErrUnsupported}
}

// WithReason returns an error that matches sentinel, which must be a result of [New], and that quotes the relay's reason.
// The reason may be any text. If it is empty, the result is sentinel itself.
func WithReason(sentinel error, reason string) error {
	if reason == "" {
		return sentinel
	}
	if len(reason) > maxReason {
		reason = reason[:maxReason] + "..."
	}
	return &featureError{problem: sentinel.(*featureError).problem, cause: "it says " + strconv.Quote(reason), matches: sentinel}
}

// Cause returns the part of err's text that says why the feature is missing, for callers that word the problem themselves.
func Cause(err error) string {
	if e, ok := errors.AsType[*featureError](err); ok {
		return e.cause
	}
	return unknownCause
}
