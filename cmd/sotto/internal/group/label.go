package group

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/internal/escape"
)

// A label is a group's title, or the name that a member takes in a group. Its rules are looser than those for the name of a
// contact, because it never stands in place of an address.

const maxLabel = 255 // bytes, as in an alias and in an invitation link

// doubleQuotes could seem to end the quotation in which a label is shown.
const doubleQuotes = "\"“”„‟″‶＂〃〝〞ʺ˝ˮ״❝❞"

// harmlessQuotes matches a quotation within a label, and a quote within a word, as in Hebrew abbreviations.
var harmlessQuotes = regexp.MustCompile(strings.ReplaceAll(`(^|[\pZ\p{Han}])[Q][\pL\pN\pS][^Q]*[Q]($|[^:Q])|\pL[Q]\pL`,
	"Q", doubleQuotes))

// likeAddress matches a whole address, and a shortened one as it follows the name of a contact.
var likeAddress = regexp.MustCompile(`(?i)[0-9a-f]{64}|\( ?[0-9a-f]{8} ?\)`)

// longID matches the whole ID of a container, which looks like an address, and its usual short form.
var longID = regexp.MustCompile(`^([0-9a-f]{12})[0-9a-f]{52}$`)

// ParseLabel checks a member's name, and returns it without quotes and extra space.
func ParseLabel(text string) (string, error) { return checkLabel(account.UnquoteName(text)) }

func checkLabel(label string) (string, error) {
	switch {
	case account.IsSameName(label, "") || len(label) > maxLabel:
		return "", fmt.Errorf("a name must have 1 to %d bytes", maxLabel)
	case !utf8.ValidString(label) || strings.ContainsFunc(label, func(r rune) bool { return !escape.Safe(r) }):
		return "", errors.New("a name must be UTF-8 text without control characters")
	}
	return label, nil
}

// ParseGroup checks the name or the OWNER/ID of a group. It refuses a link, whose secret later errors would repeat.
func ParseGroup(text string) (string, error) {
	if strings.Contains(text, "://") && strings.Contains(text, "join=") {
		return "", errors.New("this is an invitation link, which only sotto group join takes")
	}
	return ParseLabel(text)
}

// ParseTitle is like ParseGroup, but also makes sure that later commands can take the result as the name of a group.
func ParseTitle(text string) (string, error) {
	title, err := ParseGroup(text)
	switch {
	case err != nil:
		return "", err
	case strings.HasPrefix(title, "-"):
		return "", errors.New("a title must not begin with -, as a flag does")
	case account.UnquoteName(title) != title:
		return "", errors.New("a title must not be enclosed in quotes")
	case strings.Contains(title, "/") && likeAddress.MatchString(account.VisiblePart(title)):
		return "", errors.New("a title must not look like the OWNER/ID of a group")
	}
	return title, nil
}

// cleanLabel returns another member's label as it was typed, unless it could mislead the reader. It then returns only its
// words, which may be none, and reports that.
func cleanLabel(text string) (label string, isSimplified bool) {
	text = longID.ReplaceAllString(text, "$1…")
	label, err := checkLabel(account.TidyName(text))
	visible := account.VisiblePart(label)
	hasQuotes := strings.ContainsAny(harmlessQuotes.ReplaceAllString(visible, ""), doubleQuotes) || strings.Contains(visible, "''")
	if err != nil || hasQuotes || likeAddress.MatchString(norm.NFKC.String(visible)) {
		label = account.CleanName(text)
	}
	return label, !slices.Equal(strings.Fields(label), strings.Fields(text))
}

// nameFromTitle returns a name for commands that is as close as possible to another member's title.
func nameFromTitle(title string) string {
	label, _ := cleanLabel(title)
	name, err := ParseTitle(label)
	if err != nil {
		name = account.CleanName(title)
	}
	if name == "" {
		return "group"
	}
	return name
}

// numbered returns a variant of a name that is taken.
func numbered(name string, number int) string {
	suffix := fmt.Sprintf("-%d", number)
	return strings.ToValidUTF8(name[:min(len(name), maxLabel-len(suffix))], "") + suffix
}
