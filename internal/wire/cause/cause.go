// Package cause turns the code and the reason of a relay's refusal into errors for errors.Is. Package client exports and
// documents those that applications act on.
package cause

import (
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/reason"
)

// Causes that follow from the code.
var (
	ErrTemporary        = errors.New("client: the relay has a temporary problem")
	ErrQuota            = errors.New("client: the relay has no room, or a quota is used up")
	ErrDenied           = errors.New("client: the relay does not allow this")
	ErrNotAuthenticated = errors.New("client: the relay does not accept the credentials")
	ErrReplaced         = errors.New("client: a newer login has replaced the session")
)

// Causes that also depend on the reason.
var (
	ErrBanned        = errors.New("client: banned by the relay's operator")
	ErrKicked        = errors.New("client: disconnected by the relay's operator")
	ErrTokenExpired  = errors.New("client: the token has expired")
	ErrTokenRequired = errors.New("client: the relay asks for a token")
	ErrInvitation    = errors.New("client: the relay does not accept the invitation")
	ErrLoginTimeout  = errors.New("client: the login has taken too long")
	ErrReadOnly      = errors.New("client: " + reason.ReadOnly)
	ErrHasPool       = errors.New("client: " + reason.HasPool)
)

// Is reports whether target is a cause of a refusal. A refusal can have several.
func Is(code frame.Code, text string, target error) bool {
	switch code {
	case frame.CodeInternal, frame.CodeOverloaded, frame.CodeRateLimited, frame.CodeGoingAway:
		return target == ErrTemporary
	case frame.CodeQuota, frame.CodeInboxFull, frame.CodeStorageFull, frame.CodeRetainedFull:
		return target == ErrQuota
	case frame.CodeReplaced:
		return target == ErrReplaced
	case frame.CodeDenied:
		return isDenied(text, target)
	case frame.CodeNotAuthenticated:
		return isNotAuthenticated(text, target)
	}
	return false
}

func isDenied(text string, target error) bool {
	switch target {
	case ErrBanned:
		return text == reason.Banned
	case ErrKicked:
		return text == reason.Kicked
	case ErrReadOnly:
		return text == reason.ReadOnly
	case ErrHasPool:
		return text == reason.HasPool
	}
	return target == ErrDenied
}

func isNotAuthenticated(text string, target error) bool {
	isInvitation := strings.HasPrefix(text, reason.InvitationPrefix)
	switch target {
	case ErrInvitation:
		return isInvitation
	case ErrTokenExpired:
		return !isInvitation && strings.HasSuffix(text, reason.ExpiredSuffix)
	case ErrTokenRequired:
		return text == reason.TokenRequired || isInvitation && strings.HasSuffix(text, reason.TokenSuffix)
	case ErrLoginTimeout:
		return text == reason.LoginTimeout
	}
	return target == ErrNotAuthenticated
}

// IsLostConnection reports whether the reason of a close with code 1013 blames the connection, and not the relay's load.
func IsLostConnection(text string) bool {
	return text == "idle timeout" || text == "message takes too long" || text == "too many control frames"
}

// ErrNoPools means that a relay has no inbox, and therefore no workers or dead jobs.
var ErrNoPools = errors.New("client: the relay has no pools; give it an inbox")

// ErrOutcomeUnknown is added to the error of a call that may nevertheless have taken effect.
var ErrOutcomeUnknown = errors.New("the outcome is unknown")

// WithUnknownOutcome adds ErrOutcomeUnknown to an error, together with the reason why the outcome is unknown.
func WithUnknownOutcome(err error, reason string) error {
	return fmt.Errorf("%w; %w, because %s", err, ErrOutcomeUnknown, reason)
}
