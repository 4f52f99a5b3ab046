package account

import (
	_ "embed"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// The messenger compares names by the same table and rules, in demo/src/people/lookalike.ts.

//go:embed confusables.json
var confusablesJSON []byte

// prototypes maps a character to the one that stands for all its lookalikes.
var prototypes = sync.OnceValue(func() map[rune]string {
	var table struct{ Lookalikes map[string]string }
	_ = json.Unmarshal(confusablesJSON, &table) // it is generated, and tested
	all := make(map[rune]string)
	for prototype, letters := range table.Lookalikes {
		for _, r := range letters {
			all[r] = prototype
		}
	}
	return all
})

var (
	// latin matches a skeleton of Latin letters or digits. It excludes the macron, because the skeleton of Б is b
	// with a macron, and must stay distinct from the skeleton of В.
	latin = regexp.MustCompile(`^[a-zA-Z0-9]+[^\PM\x{304}]*$`)

	marksOnLatin = regexp.MustCompile(`([a-z0-9]|^)\pM+`)
)

// outlinesOf returns the outlines of a name. If a reader could mistake one name for another, the two share at least one outline.
func outlinesOf(name string) []string {
	visible := strings.Join(strings.Fields(VisiblePart(name)), "")
	outlines := []string{skeleton(visible), looseSkeleton(visible), looseSkeleton(strings.ToUpper(foldName(visible)))}
	return slices.DeleteFunc(outlines, func(outline string) bool { return outline == "" })
}

// skeleton returns the skeleton of text, as defined by UTS #39. It takes two passes, because the table omits the
// mappings that follow from NFKD.
func skeleton(text string) string { return toPrototypes(toPrototypes(norm.NFD.String(text))) }

func toPrototypes(text string) string {
	var b strings.Builder
	for _, r := range text {
		if prototype, ok := prototypes()[r]; ok {
			b.WriteString(prototype)
		} else {
			b.WriteRune(r)
		}
	}
	return norm.NFKD.String(b.String())
}

// looseSkeleton returns a skeleton without case, accents and punctuation.
func looseSkeleton(text string) string {
	var b strings.Builder
	for _, r := range norm.NFD.String(text) {
		if !isAccent(r) {
			b.WriteString(foldLetter(string(r)))
		}
	}
	plain := marksOnLatin.ReplaceAllString(b.String(), "$1")
	return strings.NewReplacer("i", "l", "rn", "m", "vv", "w").Replace(plain)
}

// foldLetter returns, in lower case, the Latin letters that a character resembles in its upper or lower case. If
// there are none, it returns the character's skeleton in lower case. For punctuation, it returns "".
func foldLetter(letter string) string {
	own := skeleton(letter)
	isOfWord := func(r rune) bool { return unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark) }
	if !strings.ContainsFunc(letter+own, isOfWord) {
		return ""
	}
	for _, s := range []string{own, skeleton(strings.ToLower(letter)), skeleton(strings.ToUpper(letter))} {
		if latin.MatchString(s) {
			return strings.ToLower(s)
		}
	}
	return strings.ToLower(own)
}

// isAccent reports whether r is a mark that a reader may overlook. Vowel signs, as in Hindi and Thai, and the voicing marks of
// Japanese make another name.
func isAccent(r rune) bool {
	isVoicing := r == '\u3099' || r == '\u309a'
	return unicode.Is(unicode.Mn, r) && !isVoicing &&
		unicode.In(r, unicode.Inherited, unicode.Cyrillic, unicode.Hebrew, unicode.Arabic)
}
