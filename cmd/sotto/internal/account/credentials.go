package account

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// credentials are what a client presents to a private relay, or to a proxy in front of it.
type credentials struct {
	Token     string
	tokenFile string // where Token was saved; empty if it was given
	Header    http.Header
	withheld  []string // environment variables that are set, but meant for another relay
	foreign   bool     // the environment's credentials, set or not, are meant for another relay
}

// A Credential is a token or a header as the user gave it.
type Credential struct {
	Text    string
	FromEnv bool
}

// OwnsEnvironment reports whether SOTTO_TOKEN and SOTTO_HEADER are meant for r. They belong to the
// relay at envURL, the value of SOTTO_RELAY, or without one to the default relay, which may be a
// remembered one, and to any that the user names. fromLink says that r comes from a pairing string, and
// so was not chosen by the user.
func (r *Remote) OwnsEnvironment(envURL, remembered string, fromLink bool) bool {
	if envURL == "" && !fromLink {
		return true
	}
	home, err := ParseRemote("SOTTO_RELAY", cmp.Or(envURL, remembered, DefaultRelay), "")
	return err == nil && home.URL.Scheme == r.URL.Scheme && home.HostPort() == r.HostPort()
}

// SetToken sets the token of --token or SOTTO_TOKEN. inherits is the result of OwnsEnvironment.
func (r *Remote) SetToken(c Credential, inherits bool) error {
	name := "--token"
	r.foreign = !inherits
	if c.FromEnv {
		if r.URL.Query().Has("access_token") {
			return nil
		}
		if !inherits {
			r.withheld = append(r.withheld, "SOTTO_TOKEN")
			return nil
		}
		name = "SOTTO_TOKEN"
	}
	token, err := httpconn.ParseToken(c.Text)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", name, err)
	case len(token) > handshake.MaxToken:
		return fmt.Errorf("%s: the token has %d bytes, and the limit is %d", name, len(token), handshake.MaxToken)
	case token != "" && r.URL.Query().Has("access_token"):
		return errors.New("both --token and the URL's access_token are given; remove one")
	}
	r.Token = token
	return nil
}

// AddHeaders reads one --header, or the lines of SOTTO_HEADER.
func (r *Remote) AddHeaders(c Credential, inherits bool) error {
	lines, origin := []string{c.Text}, "--header"
	switch {
	case !c.FromEnv && !r.IsWeb():
		return fmt.Errorf("--header requires ws:// or wss://, because %s:// has no HTTP request; a token works there with --token", r.URL.Scheme)
	case !c.FromEnv:
	case !r.IsWeb():
		return nil
	case !inherits:
		r.withheld = append(r.withheld, "SOTTO_HEADER")
		return nil
	default:
		lines, origin = strings.Split(input.Unquote(c.Text), "\n"), "SOTTO_HEADER"
	}
	for _, line := range lines {
		if input.Trim(line) == "" {
			continue
		}
		name, value, err := httpconn.ParseHeader(line)
		if err != nil {
			return fmt.Errorf("%s: %w", origin, err)
		}
		if r.Header == nil {
			r.Header = http.Header{}
		}
		r.Header.Add(name, value)
	}
	return nil
}

// Secrets returns the tokens and header values that are sent to the relay.
func (r *Remote) Secrets() []string {
	secrets := append(r.URL.Query()["access_token"], r.Token)
	for _, values := range r.Header {
		secrets = append(secrets, values...)
	}
	return slices.DeleteFunc(secrets, func(s string) bool { return s == "" })
}

// HasToken reports whether a token is sent in any form.
func (r *Remote) HasToken() bool {
	scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return r.Token != "" || r.URL.Query().Has("access_token") || strings.EqualFold(scheme, "Bearer")
}

// Refusal returns a description and a remedy if err says that the client was not let in, and
// otherwise empty strings. keyRemedy says how to get in where only listed keys do.
func (r *Remote) Refusal(err error, keyRemedy string) (problem, remedy string) {
	closed, _ := errors.AsType[*brepconn.RelayError](err)
	switch {
	case errors.Is(err, transport.ErrUnauthorized):
		problem = fmt.Sprintf("or a proxy in front of it refuses the request (%v)", err)
		remedy = "check --token, any --header that the proxy requires, and the URL in " + r.Source
	case closed == nil:
		return "", ""
	case errors.Is(closed, cause.ErrInvitation):
		why, remedy, _ := strings.Cut(closed.Reason, "; ")
		if errors.Is(closed, cause.ErrTokenRequired) {
			remedy += "; " + r.tokenRemedy()
		}
		return "does not let you in: " + why, cmp.Or(remedy, "ask for a new link")
	case errors.Is(closed, cause.ErrTokenExpired):
		return fmt.Sprintf("does not accept the token any longer (%q)", closed.Reason), "get a new one"
	case errors.Is(closed, cause.ErrBanned), errors.Is(closed, cause.ErrKicked):
		return fmt.Sprintf("has ended the connection (%q)", closed.Reason), "ask its operator why"
	case closed.Code == frame.CodeNotAuthenticated && r.tokenFile != "":
		problem = fmt.Sprintf("does not accept the token that is saved in %s (%q)", r.tokenFile, closed.Reason)
		remedy = "ask the relay's operator for a new one, set SOTTO_TOKEN to it, and run " + r.UseCommand() + " --save-token"
	case closed.Code == frame.CodeNotAuthenticated && r.HasToken():
		problem = fmt.Sprintf("does not accept the token (%q)", closed.Reason)
		remedy = "check that --token or SOTTO_TOKEN has the whole token, or ask the relay's operator for a new one"
	case closed.Code == frame.CodeNotAuthenticated:
		problem = fmt.Sprintf("requires credentials (%q)", closed.Reason)
		remedy = r.tokenRemedy()
		if !errors.Is(closed, cause.ErrTokenRequired) { // ErrTokenRequired means that the relay lists no keys.
			remedy += ", or " + keyRemedy
		}
		remedy += "; if you came by an invitation, the relay no longer knows you, so ask for a new link"
	case closed.Code == frame.CodeDenied:
		return fmt.Sprintf("has denied access (%q)", closed.Reason), keyRemedy
	default:
		return "", ""
	}
	if len(r.withheld) > 0 {
		remedy = fmt.Sprintf("sotto withheld %s, which may be meant for another relay: set SOTTO_RELAY=%s if it is for this one, or else %s",
			strings.Join(r.withheld, ", "), r.Address, remedy)
	}
	return problem, remedy
}

// tokenRemedy says how to give the relay a token.
func (r *Remote) tokenRemedy() string {
	remedy := "give a token with --token"
	if !r.foreign {
		remedy += " or SOTTO_TOKEN"
	} else if len(r.withheld) == 0 {
		remedy += ", or in SOTTO_TOKEN together with SOTTO_RELAY=" + r.Address
	}
	return remedy
}

// ExplainRefusal is like Refusal, but returns an error, or nil.
func (r *Remote) ExplainRefusal(err error, keyRemedy string) error {
	return r.refusalError(r.Refusal(err, keyRemedy))
}

// ExplainTemporaryRefusal is like TemporaryRefusal, but returns an error, or nil.
func (r *Remote) ExplainTemporaryRefusal(err error) error {
	return r.refusalError(r.TemporaryRefusal(err))
}

func (r *Remote) refusalError(problem, remedy string) error {
	if problem == "" {
		return nil
	}
	if r.tokenFile != "" { // a proxy may repeat the request, and the console knows only the tokens that were given
		problem = console.MaskTokens(problem, []string{r.Token})
	}
	return fmt.Errorf("the relay at %s %s; %s", r.Address, problem, remedy)
}
