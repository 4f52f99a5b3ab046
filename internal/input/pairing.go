package input

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// wholePairing matches a pairing string among other words. Its second group is what shows that the string goes on.
var wholePairing = regexp.MustCompile(
	`((?i:sotto)://[\w-]{43}@[^?#@]+\?(?:relay=[\w-]{43}&)?(?:card=\d+&)?tls=[01])(\d|&(?:relay|card|tls))?`)

// pairingsIn returns the different pairing strings in a text.
func pairingsIn(text string) (all []string) {
	for _, match := range wholePairing.FindAllStringSubmatch(strings.ReplaceAll(Unwrap(text), "&amp;", "&"), -1) {
		if match[2] == "" {
			all = append(all, match[1])
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Pairing reports whether s is meant as a pairing string or as the demo's link to one, and returns it
// in the form that crypto.ParsePairing reads. It undoes what mail, browsers and retyping do: line
// breaks, escaping, upper case in the scheme and host, reordered parameters, and all that [Unwrap] undoes.
// It validates nothing, but returns an empty string if s has several different ones.
func Pairing(s string) (pairing string, ok bool) {
	whole := pairingsIn(s)
	if len(whole) > 1 {
		return "", true
	}
	if len(whole) == 1 {
		s = whole[0]
	}
	s = strings.Join(Fields(Token(s)), "")
	if unescaped, err := url.PathUnescape(s); err == nil {
		s = unescaped
	}
	_, fragment, isLink := strings.Cut(s, "#add=")
	if isLink {
		s = fragment
	}
	scheme, rest, _ := strings.Cut(s, ":")
	if !strings.EqualFold(scheme, "sotto") {
		return s, isLink
	}
	key, rest, _ := strings.Cut(rest, "@")
	where, query, _ := strings.Cut(rest, "?")
	slash := strings.IndexByte(where+"/", '/')
	parameters := strings.Split(strings.ReplaceAll(strings.TrimRight(query, ".,"), "&amp;", "&"), "&")
	rank := func(parameter string) int {
		name, _, _ := strings.Cut(parameter, "=")
		return slices.Index([]string{"relay", "card", "tls"}, name)
	}
	slices.SortStableFunc(parameters, func(a, b string) int { return rank(a) - rank(b) })
	return "sotto:" + key + "@" + strings.ToLower(where[:slash]) + where[slash:] + "?" + strings.Join(parameters, "&"), true
}
