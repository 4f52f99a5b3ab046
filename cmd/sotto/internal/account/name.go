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

	"github.com/sotto-relay/sotto/internal/input"
)

const (
	// maxName is the length of a name in characters. A key has more, in any encoding.
	maxName = 40

	namePunctuation = " .-_'’@+&()"
)

// likeAddress matches what begins as a shortened address does.
var likeAddress = regexp.MustCompile(`^(0x)?[0-9a-f]{8}`)

// ParseName checks the name of a contact, and returns it without quotes and extra space.
func ParseName(s string) (string, error) {
	name := strings.Join(input.Fields(input.Unquote(s)), " ")
	first, _ := utf8.DecodeRuneInString(name)
	setting, _ := cutSetting(name)
	switch folded := foldName(name); {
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
	return unicode.In(r, unicode.Letter, unicode.Number, unicode.So) && !isInvisible(r) && r != utf8.RuneError
}

func canBeInName(r rune) bool {
	return canBeginName(r) || unicode.In(r, unicode.Mark, unicode.Sk) && r != '`' && r != '^' || strings.ContainsRune(namePunctuation, r)
}

func isInvisible(r rune) bool {
	return unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) || r == '\u2800'
}

// IsSameName reports whether two names differ at most in case and in their Unicode form.
func IsSameName(a, b string) bool { return foldName(a) == foldName(b) }

// foldName returns the same string for names that differ only in case or in their Unicode form.
func foldName(name string) string {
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

// lookalikes has pairs of a folded character and the Latin one that it, or its capital, resembles.
var lookalikes = strings.NewReplacer(strings.Split(
	"0o1lilıl"+"аaвbеeѕsіlјjкkмmнhоoрpсcтtуyхxһhԁdԛqԝwӏl"+"αaβbεeζzηhιlκkμmνnοoρpτtυyχx", "")...)

// outline returns the same string for most names that a reader could take for each other.
func outline(name string) string {
	return lookalikes.Replace(strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Mn, r) || strings.ContainsRune(namePunctuation, r) {
			return -1
		}
		return r
	}, norm.NFKD.String(foldName(name))))
}

// CleanName makes a valid name of a stranger's text, with room for a number. It may return "".
// Parentheses are removed, since they could imitate the address that follows a name in the output.
func CleanName(text string) string {
	runes := []rune(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !canBeInName(r) || strings.ContainsRune(" ()", r) }), " "))
	text = strings.TrimLeftFunc(string(runes[:min(len(runes), maxName-len("-999999"))]), func(r rune) bool { return !canBeginName(r) })
	name, _ := ParseName(text)
	return name
}
