// Package pasted finds the link to a stored file, or an invitation link, in text that has been through mail and chat
// programs (spec links.md). It tells where a link ends, and of which kind it is, by its checksum. It does no I/O, and its
// errors do not quote the text. sdk/js/src/util/pasted.ts does the same, and both are tested with testdata/cases.json.
package pasted

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
)

// A Kind says what a link is for.
type Kind int

// The kinds of links.
const (
	File Kind = iota + 1
	Invitation
)

func (k Kind) checksum(b []byte) []byte {
	if k == File {
		return binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(b))
	}
	sum := sha256.Sum256(b)
	return sum[:sumSize]
}

// isValue reports whether text is exactly a value of the kind.
func (k Kind) isValue(text string) bool {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	n := len(b) - sumSize
	return err == nil && n > 0 && !strings.ContainsAny(text, "\r\n") && slices.Equal(b[n:], k.checksum(b[:n]))
}

// A Link is what Find has found.
type Link struct {
	Value string // the reference or the invitation, in base64url and with a valid checksum
	Relay string // the part of a file's link before /file/, if the text has it
}

// The errors of Find.
var (
	ErrNoLink       = errors.New("the text contains no link")
	ErrDamaged      = errors.New("the link is incomplete or damaged")
	ErrSeveral      = errors.New("the text contains several different links; give only the one that you mean")
	ErrIsFile       = errors.New("that is a link to a file: give it to sotto get, or open it in a browser")
	ErrIsInvitation = errors.New("that is an invitation to a group: give it to sotto group join, or open it in a browser")
)

const (
	maxValue = 1024 // characters; the longest invitation has 867
	sumSize  = 4

	referenceBody = 129 // the bytes of a reference before its checksum
	relayLengthAt = 134 // where an invitation has the length of its relay's URL, which that of its name follows

	// maxBare bounds the work for values without a URL, which may overlap.
	maxBare = 16
)

var (
	valueStart = regexp.MustCompile(`^(?:%20|[^\w%-])*((?:[\w-]|%20)*)`)
	bareStart  = regexp.MustCompile(`(?:^|[^A-Za-z0-9#])(A[\w-]{39})`)
	filePage   = regexp.MustCompile(`(?i)/file/?(\?|$)`)
	relayURL   = regexp.MustCompile(`(?i)^.*(https?|wss?|tcp|tls)://?([^/?][^?]*?)/file/?(?:\?.*)?$`)
)

// A candidate is a place where a value may begin.
type candidate struct {
	run    string // the characters of base64url from there on, which may include later words
	marked Kind   // what the text before it announces, or zero
	before string
}

// Find returns the one link of a kind in text. Links of the other kind matter only if there is none.
func Find(text string, want Kind) (Link, error) {
	if want.isValue(text) { // as in messages, which need no search
		return Link{Value: text}, nil
	}
	var found Link
	var damaged []string
	hasOther := false
	for _, c := range candidates(text) {
		kind, value := intactPrefix(c.run)
		switch {
		case kind == 0 && c.marked == want:
			damaged = append(damaged, c.run)
		case kind != want:
			hasOther = hasOther || kind != 0 || c.marked != 0
		case found.Value != "" && found.Value != value:
			return Link{}, ErrSeveral
		case found.Relay == "":
			found = Link{Value: value, Relay: relayIn(c.before)}
		}
	}
	// A program may show the beginning of a link beside the whole of it.
	isAnother := func(run string) bool { return strings.HasPrefix(run, "A") && !strings.HasPrefix(found.Value, run) }
	switch {
	case found.Value != "" && slices.ContainsFunc(damaged, isAnother):
		return Link{}, ErrSeveral
	case found.Value != "":
		return found, nil
	case len(damaged) > 0:
		return Link{}, ErrDamaged
	case !hasOther:
		return Link{}, ErrNoLink
	case want == File:
		return Link{}, ErrIsInvitation
	}
	return Link{}, ErrIsFile
}

// Misplaced returns ErrIsFile or ErrIsInvitation if a text that should be something else has a link, and otherwise nil.
func Misplaced(text string) error {
	for _, c := range candidates(text) {
		kind, _ := intactPrefix(c.run)
		switch cmp.Or(kind, c.marked) {
		case File:
			return ErrIsFile
		case Invitation:
			return ErrIsInvitation
		}
	}
	return nil
}

// candidates returns what follows each #, the beginning of the text, and the words that begin like a value.
func candidates(text string) (all []candidate) {
	parts := strings.Split(input.Unwrap(text), "#")
	for i, part := range parts[1:] {
		c := candidate{before: parts[i]}
		rest, isInvitation := strings.CutPrefix(part, "join=")
		if isInvitation {
			c.marked = Invitation
		} else if filePage.MatchString(c.before) {
			c.marked = File
		}
		c.run = leadingRun(rest)
		all = append(all, c)
	}
	all = append(all, candidate{run: leadingRun(parts[0])})
	for _, match := range bareStart.FindAllStringSubmatchIndex(text, maxBare) {
		all = append(all, candidate{run: leadingRun(input.Unwrap(text[match[2]:min(match[2]+2*maxValue, len(text))]))})
	}
	return all
}

// leadingRun returns the characters of base64url with which s begins, after any punctuation.
func leadingRun(s string) string {
	run := strings.ReplaceAll(valueStart.FindStringSubmatch(s)[1], "%20", "")
	return run[:min(len(run), maxValue)]
}

// intactPrefix returns the beginning of run that ends in the checksum of a kind, or zero. It restores any - and _ that are
// missing at the end of the checksum, since chat programs take them for punctuation.
func intactPrefix(run string) (Kind, string) {
	encoding := base64.RawURLEncoding
	b, _ := encoding.DecodeString(run[:len(run)/4*4]) // it has only valid characters; the rest is part of a checksum at best
	for _, n := range bodySizes(b, len(run)) {
		whole := n / 3 // groups of three bytes, which the checksum does not affect
		for _, kind := range []Kind{File, Invitation} {
			end := encoding.EncodeToString(slices.Concat(b[3*whole:n], kind.checksum(b[:n])))
			if strings.HasPrefix(run[4*whole:], strings.TrimRight(end, "-_")) {
				return kind, run[:4*whole] + end
			}
		}
	}
	return 0, ""
}

// bodySizes returns where a checksum may begin in b, the start of a run of so many characters: where the known formats have
// it, or at the end of the run for a newer one. Trying every place would let a stranger's text take long.
func bodySizes(b []byte, characters int) []int {
	sizes := []int{referenceBody, characters*3/4 - sumSize}
	if len(b) > relayLengthAt {
		nameLengthAt := relayLengthAt + 1 + int(b[relayLengthAt])
		if len(b) > nameLengthAt {
			sizes = append(sizes, nameLengthAt+1+int(b[nameLengthAt]))
		}
	}
	return slices.DeleteFunc(sizes, func(n int) bool { return n < 1 || n > len(b) })
}

// relayIn returns the relay of the file's link with which before ends, or "". That of a wrapped link is the innermost URL.
func relayIn(before string) string {
	match := relayURL.FindStringSubmatch(before)
	if match == nil {
		return ""
	}
	return match[1] + "://" + match[2]
}

// EndsSafely reports whether chat programs take the last character of a link as part of it.
func EndsSafely(link string) bool { return strings.TrimRight(link, "-_") == link }
