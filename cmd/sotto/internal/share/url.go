package share

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// This file implements spec share.md, "Links".

// archiveType is the media type of a stored file that sotto get unpacks.
const archiveType = "application/x-tar; sotto=items"

// dialectPath is where a relay speaks brep, whatever its listener's own dialect is.
const dialectPath = "/brep"

// formatLink returns the link to a file at the relay with this URL.
func formatLink(relay *url.URL, reference string) string {
	prefix := strings.TrimSuffix(strings.TrimSuffix(relay.EscapedPath(), "/"), dialectPath)
	base := url.URL{Scheme: strings.Replace(relay.Scheme, "ws", "http", 1), Host: relay.Host}
	return base.String() + prefix + "/file/#" + reference
}

// relayURLs returns where the relay of a link may be, given the part before file/. The first reaches any whole
// relay, and the others one of which a proxy or a program serves a single path.
func relayURLs(base *url.URL) []*url.URL {
	if base.Path == "" {
		return []*url.URL{base.JoinPath(dialectPath), base}
	}
	return []*url.URL{base.JoinPath(dialectPath), base.JoinPath("/"), base}
}

// These patterns ignore the punctuation around what was pasted, and a query that a web site has added.
var (
	pastedLink      = regexp.MustCompile(`(?i)((?:https?|wss?|tcp|tls)://[^#?]+?)/file/?(?:\?[^#]*)?(?:#|%23)([\w-]*)`)
	pastedReference = regexp.MustCompile(`^\W*(A[\w-]{40,})\W*$`)
	partOfLink      = regexp.MustCompile(`(?i)/file/|^\W*(https?|wss?|tcp|tls)://`)
)

// ErrNoLink is the error of ParseLink for a text that does not resemble a link.
var ErrNoLink = errors.New("not a link")

// ParseLink reads a link, or a reference alone, whose relay is then empty. Its errors do not quote the text.
func ParseLink(text string) (relay string, ref files.Ref, err error) {
	text = strings.Join(input.Fields(text), "") // mail programs break long lines
	if m := pastedLink.FindStringSubmatch(text); m != nil {
		relay, text = m[1], m[2]
	} else if m := pastedReference.FindStringSubmatch(text); m != nil {
		text = m[1]
	} else if partOfLink.MatchString(text) {
		return "", ref, fileref.ErrInvalid
	} else {
		return "", ref, ErrNoLink
	}
	ref, err = files.ParseRef(text)
	return relay, ref, errors.Unwrap(err)
}
