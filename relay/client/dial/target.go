package dial

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
)

// A target is a parsed URL or pairing string.
type target struct {
	url     *url.URL          // with the scheme ws, wss, tcp or tls, and no fragment
	relay   *crypto.PublicKey // nil if the key is not pinned
	pairing *crypto.Pairing   // nil for a URL
}

// parse reads a target. Its errors do not repeat the text, which may contain a token.
func parse(s string) (*target, error) {
	if text, ok := input.Pairing(s); ok {
		return parsePairing(text)
	}
	u, err := input.URL(s)
	if err != nil {
		return nil, err
	}
	t := &target{url: u}
	switch {
	case u.Scheme == "udp":
		return nil, errors.New("this client cannot use udp://; use ws://, wss://, tcp:// or tls://")
	case u.Port() == "0":
		return nil, errors.New("the port must not be 0")
	case !t.isWeb() && (u.Port() == "" || u.Path != "" && u.Path != "/" || u.RawQuery != "" && u.RawQuery != "dialect=brep"):
		return nil, fmt.Errorf("the URL must have the form %s://HOST:PORT", u.Scheme)
	case u.Fragment != "":
		key, err := input.Key(u.Fragment)
		if err != nil || crypto.PublicKey(key).Check() != nil {
			return nil, errors.New("invalid relay key after #; expected 64 hex digits")
		}
		t.relay = (*crypto.PublicKey)(&key)
		u.Fragment, u.RawFragment = "", ""
	}
	return t, nil
}

func parsePairing(text string) (*target, error) {
	p, err := crypto.ParsePairing(text)
	if err != nil {
		return nil, fmt.Errorf("invalid pairing string; it needs a key and a host, and must end in tls=0 or tls=1: %w", err)
	}
	u, err := input.URL(p.URL())
	if err != nil {
		return nil, fmt.Errorf("invalid relay in the pairing string: %w", err)
	}
	t := &target{url: u, pairing: &p}
	if p.Relay != (crypto.PublicKey{}) {
		t.relay = &p.Relay
	}
	return t, nil
}

func (t *target) isWeb() bool { return t.url.Scheme == "ws" || t.url.Scheme == "wss" }

func (t *target) isTLS() bool { return t.url.Scheme == "wss" || t.url.Scheme == "tls" }

// address returns the relay's name in a trust store: its URL without the query, which may be secret.
func (t *target) address() string {
	u := *t.url
	u.RawQuery, u.ForceQuery = "", false
	return u.String()
}
