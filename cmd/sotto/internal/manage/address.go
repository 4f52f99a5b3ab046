package manage

import (
	"cmp"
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
	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/admin"
)

// This file holds the notation of addresses, networks and sessions for operators. Whatever is printed
// can be given back as an argument.

// A namedRealm is the address space of a dialect that has inboxes.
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
	case a.Realm == relay.RealmLog:
		return fmt.Sprintf("log:%x", a.Name)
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

// ParseAddress reads a recipient as showAddress or addressInJSON prints it.
func ParseAddress(text string) (inbox.Address, error) {
	realm, name, _ := strings.Cut(text, ":")
	i := slices.IndexFunc(realms[:], func(r namedRealm) bool { return r.name == input.Word(realm) })
	number, numberErr := strconv.ParseUint(realm, 10, 8)
	raw, rawErr := hex.DecodeString(name)
	switch {
	case name != "" && numberErr == nil && rawErr == nil: // the realm of an embedder's own dialect
		return inbox.Address{Realm: inbox.Realm(number), Name: string(raw)}, nil
	case name != "" && input.Word(realm) == "log" && rawErr == nil:
		return inbox.Address{Realm: relay.RealmLog, Name: string(raw)}, nil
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

// ParseRecipient is like ParseAddress, but also takes the name of a contact, alone or as the KEY.
func ParseRecipient(text string, book *account.Book) (inbox.Address, error) {
	realm, name, hasRealm := strings.Cut(text, ":")
	if !hasRealm {
		realm, name = "brep", text
	}
	if _, err := account.ParseName(name); err != nil || input.Word(realm) != "brep" && input.Word(realm) != "mailbox" {
		return ParseAddress(text)
	}
	c, err := book.Resolve(name)
	if err != nil {
		return inbox.Address{}, fmt.Errorf("invalid recipient %q: expected brep:KEY, json:ADDRESS, mailbox:KEY or a name; %w", text, err)
	}
	return ParseAddress(realm + ":" + c.Key.String())
}

var (
	sessionID     = regexp.MustCompile(`^(?:([1-9]\d{0,17})-)?([1-9]\d{0,17})$`)
	prefixedName  = regexp.MustCompile(`(?is)^\s*(brep|json|mailbox):|^\d{1,3}:([0-9a-f]{2})+$`)
	permitTarget  = regexp.MustCompile(`(?is)^\s*(subject|token|token[-_]id):(.*)$`)
	mistypedValue = regexp.MustCompile(`(?i)^(0x[0-9a-f]*|[0-9a-f]{8,}|[\d.-]+|\d+\.\d+\..*)$`)
)

const prefixAdvice = "write json:NAME for a json name, subject:NAME for the subject of a JWT, or token:TOKEN"

// parseTarget reads whom an admin command is about. The text may be a token, so errors do not quote it.
func parseTarget(text string) (admin.Target, error) {
	word := input.Token(text)
	if m := permitTarget.FindStringSubmatch(text); m != nil {
		return parsePermitTarget(input.Word(m[1]), m[2])
	}
	if strings.HasPrefix(word, TokenPrefix) && len(word) > 32 || strings.HasPrefix(word, "eyJ") && strings.Count(word, ".") == 2 {
		return admin.Target{}, errors.New("this looks like a token; write token:TOKEN for it, or subject:NAME for its user")
	}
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
		a, err := ParseAddress(text)
		return admin.Target{Address: a}, err
	}
	key, _, err := account.ParseContact(text)
	switch {
	case err == nil:
		return admin.Target{Address: relay.KeyAddress(key)}, nil
	case errors.Is(err, input.ErrBase64Key):
		x25519, _ := input.X25519Key(text)
		return admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: crypto.X25519Key(x25519).Address()}}, nil
	case len(text) > 40: // probably a mistyped key, which must not pass for a name
		return admin.Target{}, fmt.Errorf("%w; %s", err, prefixAdvice)
	case text == "" || !isPlainWord(text) || strings.ContainsAny(text, ":/'") || mistypedValue.MatchString(text):
		return admin.Target{}, errors.New("it is not a whole key, an IP address, a CIDR range or a session id; " + prefixAdvice)
	}
	return admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: text}}, nil
}

// parsePermitTarget reads the value of a permitTarget.
func parsePermitTarget(kind, value string) (t admin.Target, err error) {
	switch kind {
	case "subject":
		if t.Subject = value; strings.HasPrefix(value, `"`) {
			t.Subject, _ = strconv.Unquote(value)
		} else if value != input.Trim(value) {
			t.Subject = ""
		}
		if t.Subject == "" {
			err = errors.New(`expected subject:NAME without spaces around the name, or subject:"NAME" as sotto admin sessions prints it`)
		}
	case "token":
		token, err := httpconn.ParseToken(input.StripComment(value))
		if err != nil || token == "" {
			return t, cmp.Or(err, errors.New("the token is missing"))
		}
		t.TokenID = access.TokenID(token)
	default:
		t.TokenID = input.Word(value)
		if _, notHex := hex.DecodeString(t.TokenID); notHex != nil || len(t.TokenID) != len(access.TokenID("")) {
			err = errors.New("a token ID has 32 hexadecimal digits; copy it from sotto admin sessions --json, or write token:TOKEN")
		}
	}
	return t, err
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
	case t.Subject != "":
		return "subject:" + cell(t.Subject)
	case t.TokenID != "":
		return "token-id:" + cell(t.TokenID)
	case t.Session.Node != 0:
		return fmt.Sprintf("%d-%d", t.Session.Node, t.Session.Conn)
	case t.Session.Conn != 0:
		return strconv.FormatUint(t.Session.Conn, 10)
	}
	return address(t.Address)
}

// TokenPrefix makes a generated token recognizable, to people and to scanners for leaked secrets.
const TokenPrefix = "sotto_"
