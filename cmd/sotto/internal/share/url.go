package share

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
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

// These patterns tell what a text without a whole link was meant to be.
var (
	partOfLink = regexp.MustCompile(`(?i)/file/|^\W*A[\w-]{40}`)
	otherURL   = regexp.MustCompile(`(?i)^\W*(https?|wss?|tcp|tls)://`)
)

var errOtherURL = errors.New("the URL is incomplete, or not a link of sotto share; copy all of it again, " +
	"or ask for the original if a mail checker or a shortener has replaced it")

// ParseLink finds a link in pasted text, or a reference alone, whose relay is then empty. It returns pasted.ErrNoLink
// if nothing resembles a link. Its errors do not quote the text.
func ParseLink(text string) (relay string, ref files.Ref, err error) {
	link, err := pasted.Find(text, pasted.File)
	switch {
	case err == pasted.ErrDamaged, err == pasted.ErrNoLink && partOfLink.MatchString(input.Unwrap(text)):
		return "", ref, fileref.ErrInvalid
	case err == pasted.ErrNoLink && otherURL.MatchString(text):
		return "", ref, errOtherURL
	case err != nil:
		return "", ref, err
	}
	ref, err = files.ParseRef(link.Value)
	return link.Relay, ref, errors.Unwrap(err)
}
