package account

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/escape"
	"github.com/sotto-relay/sotto/internal/input"
)

const (
	// maxName is the length of a name in characters. A key has more, in any encoding.
	maxName = 40

	// namePunctuation ends with the signs that Catalan, Chinese, Japanese, Hebrew and Tibetan write within names.
	namePunctuation = " .-_'’@+&()" + "·‧・･゠\u05be\u05f3\u05f4\u0f0b"

	// wordEndings are the invisible characters that matter at the end of a name: the joiners and the direction marks.
	wordEndings = "\u200c\u200d\u200e\u200f\u061c"
)

// likeAddress matches what begins as a shortened address does.
var likeAddress = regexp.MustCompile(`^(0x)?[0-9a-f]{8}`)

// TidyName removes the space around a name or title. It puts one space for each run of plain spaces, line breaks and
// characters that override the direction of text. Other invisible characters are part of the spelling in many scripts and
// in emoji, so they are replaced only in a name that is otherwise ASCII.
func TidyName(text string) string {
	isASCII := !strings.ContainsFunc(text, func(r rune) bool {
		return r > unicode.MaxASCII && !isFormat(r) && !unicode.IsSpace(r)
	})
	words := strings.FieldsFunc(text, func(r rune) bool {
		if isFormat(r) {
			return isASCII || !escape.Safe(r)
		}
		return r == ' ' || unicode.IsSpace(r) && !escape.Safe(r)
	})
	name := strings.TrimLeftFunc(strings.Join(words, " "), input.IsSpace)
	return strings.TrimRightFunc(name, func(r rune) bool { return input.IsSpace(r) && !strings.ContainsRune(wordEndings, r) })
}

// UnquoteName is like TidyName, but first removes the quotes that enclose the text.
func UnquoteName(text string) string {
	if content := input.Unquote(text); content != input.Trim(text) {
		return TidyName(content)
	}
	return TidyName(text)
}

// WarnOfChange tells the user if the name that is used differs from the one that was typed, by more than the space and the
// straight quotes around it.
func WarnOfChange(c *console.Console, typed, name string) {
	const enclosing = `"' ` + "\t\r\n"
	if strings.Trim(typed, enclosing) != strings.Trim(name, enclosing) {
		c.Warnf("warning: %q is changed to %s, without enclosing quotes, extra space and hidden characters",
			typed, console.Quote(name))
	}
}

// ParseName checks the name of a contact, and returns it as UnquoteName does.
func ParseName(s string) (string, error) {
	name := UnquoteName(s)
	first, _ := utf8.DecodeRuneInString(name)
	setting, _ := cutSetting(name)
	switch folded := foldName(VisiblePart(name)); {
	case folded == "" || utf8.RuneCountInString(name) > maxName:
		return "", fmt.Errorf("a name must have 1 to %d characters", maxName)
	case !canBeginName(first) || strings.ContainsFunc(name, func(r rune) bool { return !canBeInName(r) }):
		return "", errors.New("a name must begin with a letter or digit, and its only punctuation may be . - _ ' @ + & ( )")
	case likeAddress.MatchString(folded):
		return "", errors.New("a name must not begin with eight hexadecimal digits, as an address does")
	case setting == "version":
		return "", errors.New(`the name "version" is reserved for the format of the file`)
	}
	return name, nil
}

func canBeginName(r rune) bool {
	isEmoji := r >= 0x1f000 && r <= 0x1faff // also one that is newer than Go's tables
	return isEmoji || unicode.In(r, unicode.Letter, unicode.Number, unicode.So) && !isInvisible(r) && r != utf8.RuneError
}

func canBeInName(r rune) bool {
	if unicode.In(r, unicode.Mark, unicode.Sk, unicode.Zs, unicode.Cf) {
		return escape.Safe(r) && r != '`' && r != '^'
	}
	return canBeginName(r) || strings.ContainsRune(namePunctuation, r)
}

func isFormat(r rune) bool { return unicode.Is(unicode.Cf, r) }

// VisiblePart returns a name without the characters that have no shape of their own.
func VisiblePart(name string) string {
	return strings.Map(func(r rune) rune {
		if isFormat(r) || isInvisible(r) {
			return -1
		}
		return r
	}, name)
}

func isInvisible(r rune) bool {
	return unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) || r == '\u2800'
}

// IsSameName reports whether two names differ at most in case and in their Unicode form.
func IsSameName(a, b string) bool { return foldName(a) == foldName(b) }

// foldName returns the same string for names that differ only in case or in their Unicode form. A joiner counts as a space,
// because stored names may have a space in its place.
func foldName(name string) string {
	name = strings.Join(input.Fields(name), " ")
	return strings.Map(func(r rune) rune {
		switch {
		case isInvisible(r):
			return -1
		case r == '’':
			return '\''
		}
		return r
	}, norm.NFKC.String(cases.Fold().String(norm.NFKD.String(name))))
}

// CleanName makes a valid name of a stranger's text. It may return "".
// Parentheses are removed, since they could imitate the address that follows a name in the output.
func CleanName(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return !canBeInName(r) || strings.ContainsRune(" ()", r) })
	text = strings.TrimLeftFunc(strings.Join(words, " "), func(r rune) bool { return !canBeginName(r) })
	name, _ := ParseName(cutName(text, maxName))
	return name
}

// cutName returns at most so many characters of a name.
func cutName(name string, length int) string {
	runes := []rune(name)
	return TidyName(string(runes[:min(len(runes), length)]))
}
