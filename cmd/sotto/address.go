package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// This file holds the notation of addresses, networks and sessions for operators. Whatever is printed
// can be given back as an argument.

// A namedRealm has inboxes.
type namedRealm struct {
	realm relay.Realm
	name  string
	isKey bool // shown in hex
}

var realms = [...]namedRealm{
	{relay.RealmBrep, "brep", true},
	{relay.RealmJSON, "json", false},
	{relay.RealmMailbox, "mailbox", true},
}

// showAddress returns an address for a terminal. A name that is more than one plain word is quoted, with
// the escapes of Go.
func showAddress(a inbox.Address) string {
	return formatAddress(a, !isPlainWord(a.Name))
}

// addressInJSON is like showAddress, but leaves a name as it is wherever JSON and arguments can carry it.
func addressInJSON(a inbox.Address) string {
	return formatAddress(a, !utf8.ValidString(a.Name) || strings.HasPrefix(a.Name, `"`) || strings.ContainsRune(a.Name, 0))
}

func isPlainWord(s string) bool { return strconv.Quote(s) == `"`+s+`"` && !strings.Contains(s, " ") }

func formatAddress(a inbox.Address, quoted bool) string {
	switch i := slices.IndexFunc(realms[:], func(r namedRealm) bool { return r.realm == a.Realm }); {
	case i < 0:
		return fmt.Sprintf("%d:%x", a.Realm, a.Name)
	case realms[i].isKey:
		return fmt.Sprintf("%s:%x", realms[i].name, a.Name)
	case quoted:
		return realms[i].name + ":" + strconv.Quote(a.Name)
	default:
		return realms[i].name + ":" + a.Name
	}
}

func parseAddress(text string) (inbox.Address, error) {
	realm, name, _ := strings.Cut(text, ":")
	i := slices.IndexFunc(realms[:], func(r namedRealm) bool { return r.name == input.Word(realm) })
	number, numberErr := strconv.ParseUint(realm, 10, 8)
	raw, rawErr := hex.DecodeString(name)
	switch {
	case name != "" && numberErr == nil && rawErr == nil: // the realm of an embedder's own dialect
		return inbox.Address{Realm: inbox.Realm(number), Name: string(raw)}, nil
	case i < 0 || name == "":
		return inbox.Address{}, fmt.Errorf("invalid recipient %q: expected brep:KEY, json:ADDRESS or mailbox:KEY", text)
	case realms[i].isKey:
		key, err := input.Key(name)
		if err != nil {
			return inbox.Address{}, fmt.Errorf("invalid %s key: %w", realm, err)
		}
		name = string(key[:])
	case name[0] == '"':
		if unquoted, err := strconv.Unquote(name); err == nil && unquoted != "" {
			name = unquoted
		}
	}
	return inbox.Address{Realm: realms[i].realm, Name: name}, nil
}

var (
	sessionID     = regexp.MustCompile(`^(?:([1-9]\d{0,17})-)?([1-9]\d{0,17})$`)
	prefixedName  = regexp.MustCompile(`(?is)^\s*(brep|json|mailbox):|^\d{1,3}:([0-9a-f]{2})+$`)
	mistypedValue = regexp.MustCompile(`(?i)^(0x[0-9a-f]*|[0-9a-f]{8,}|[\d.-]+|\d+\.\d+\..*)$`)
)

// parseTarget reads whom an admin command is about.
func parseTarget(text string) (admin.Target, error) {
	word := input.Token(text)
	if m := sessionID.FindStringSubmatch(word); m != nil {
		node, _ := strconv.ParseInt(m[1], 10, 64) // zero if there is none
		conn, _ := strconv.ParseUint(m[2], 10, 64)
		return admin.Target{Session: admin.SessionID{Node: cluster.NodeID(node), Conn: conn}}, nil
	}
	if network, ok := parseSource(word); ok {
		if network != network.Masked() {
			return admin.Target{}, fmt.Errorf("%s has host bits set; write %v, or an address", word, network.Masked())
		}
		return admin.Target{Network: network}, nil
	}
	if prefixedName.MatchString(text) {
		a, err := parseAddress(text)
		return admin.Target{Address: a}, err
	}
	key, _, err := parseContact(text)
	switch {
	case err == nil:
		return admin.Target{Address: relay.KeyAddress(key)}, nil
	case errors.Is(err, input.ErrBase64Key):
		x25519, _ := input.X25519Key(text)
		return admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: crypto.X25519Key(x25519).Address()}}, nil
	case len(text) > 40: // probably a mistyped key, which must not pass for a name
		return admin.Target{}, fmt.Errorf("%w; for a json name, write json:NAME", err)
	case text == "" || !isPlainWord(text) || strings.ContainsAny(text, ":/'") || mistypedValue.MatchString(text):
		return admin.Target{}, fmt.Errorf("%q is not a whole key, an IP address, a CIDR range or a session id; for a json name, write json:NAME", text)
	}
	return admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: text}}, nil
}

// parseSource reads a CIDR range, or an IP address with or without a port.
func parseSource(text string) (netip.Prefix, bool) {
	ip, err := netip.ParseAddr(strings.Trim(text, "[]"))
	if withPort, portErr := netip.ParseAddrPort(text); portErr == nil {
		ip, err = withPort.Addr(), nil
	}
	if err == nil {
		return netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()), true
	}
	network, err := netip.ParsePrefix(text)
	return network, err == nil
}

// showTarget is the inverse of parseTarget. address is showAddress or addressInJSON.
func showTarget(t admin.Target, address func(inbox.Address) string) string {
	switch {
	case t.Network.IsValid():
		return t.Network.String()
	case t.Session.Node != 0:
		return fmt.Sprintf("%d-%d", t.Session.Node, t.Session.Conn)
	case t.Session.Conn != 0:
		return strconv.FormatUint(t.Session.Conn, 10)
	}
	return address(t.Address)
}
