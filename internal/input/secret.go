package input

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// This file recognizes secrets, so that one that was given in the wrong place is neither printed nor used as a name.

// The patterns also match a secret that is cut short, typed with lookalike letters, or quoted with escapes.
const (
	typedDigit = `[0-9a-foil]`
	gap        = `(?:\\[nrt]|[\s\p{Pd}])`

	identityPattern = `(?:ed25519-seed|x25519-private)` + gap + `+[0-9a-f]{8,}` +
		`|rec[o0]very` + gap + `*v[1-9il]` + gap + `*(?:` + typedDigit + gap + `*){15,}\w(?:-?\w)*`

	secretPattern = identityPattern +
		`|\b(?:` + typedDigit + `{7,9}` + gap + `+){6,}` + typedDigit + `+` + // recovery keys without their prefix
		`|\b(?:` + typedDigit + `{4}` + gap + `+){17,}` + typedDigit + `+` +
		`|\b` + typedDigit + `{72}\b` +
		`|c290dG8gaWRlbnRpdHkg[\w+/=]+` + // an identity file in base64
		`|sotto[_-]` + typedDigit + `{32}\b` +
		`|\beyJ[\w-]{8,}\.[\w-]+\.[\w-]*` +
		`|whsec[_-][\w+/=]{16,}` +
		`|BEGIN [A-Z ]*PRIVATE KEY-+[\w\s+/=\\]*`
)

// minSecret is the length from which a word of no known form may be a secret.
const minSecret = 16

var (
	knownSecret    = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)` + secretPattern) })
	identitySecret = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)` + identityPattern) })

	extension  = regexp.MustCompile(`\.[A-Za-z][a-z0-9_]{1,6}$`)
	base64Text = regexp.MustCompile(`^[A-Za-z0-9+/]*[A-Z][A-Za-z0-9+/]*=*$`)
)

// ErrSecretAsPath is the error for a path of which [IsSecretAsPath] is true.
var ErrSecretAsPath = errors.New("a secret was given in place of a path; save it in a file, and give the name of that")

// HasIdentity reports whether a text has the secret of an identity file, or a recovery key with its prefix.
func HasIdentity(text string) bool { return identitySecret().MatchString(text) }

// MaskSecrets replaces the secrets that can be told by their form: identities, recovery keys, the tokens of sotto token,
// JWTs, the secrets of webhooks, and private keys in PEM.
func MaskSecrets(text string) string { return knownSecret().ReplaceAllString(text, "xxxxx") }

// IsSecretAsPath reports whether path is really a secret of a known form. No file must be created under such a name.
func IsSecretAsPath(path string) bool {
	return len(path) >= minSecret && !leadsSomewhere(path) && knownSecret().MatchString(path)
}

// ShowPath returns a path for an error message, or a placeholder if it names nothing and could be a secret. Tokens and
// shared secrets may have any form, so it errs on the side of hiding.
func ShowPath(path string) string {
	if len(path) < minSecret || leadsSomewhere(path) {
		return path
	}
	isLikePath := extension.MatchString(path) || strings.ContainsAny(path, `/\`) && !base64Text.MatchString(Trim(path))
	if isLikePath && !knownSecret().MatchString(path) {
		return path
	}
	return "[name hidden, since it may be a secret]"
}

// leadsSomewhere reports whether a file exists, or one of the directories that its path names.
func leadsSomewhere(path string) bool {
	if strings.HasPrefix(filepath.ToSlash(path), "./") {
		return true
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Lstat(path); err == nil {
			return true
		}
	}
	return false
}

// aroundToken matches a token's label, and a URL with its own.
var aroundToken = regexp.MustCompile(`(?i) (?:(?:[a-z]{1,10} ){0,3}(?:[a-z]+_)?token ?[:=]|(?:[a-z]+: )?<?[a-z]+://\S+)`)

// TokenInNote returns the access token in a text of several words, whose others are labels, URLs and comments. It returns ""
// for any other text. A token has no checksum, so none of its characters is changed. The messenger does the same.
func TokenInNote(text string) string {
	if len(Fields(text)) < 2 {
		return ""
	}
	line := " " + strings.Join(Fields(StripComments(text)), " ")
	words := slices.Compact(Fields(aroundToken.ReplaceAllString(line, " ")))
	if len(words) != 1 || len(Token(words[0])) < minSecret {
		return ""
	}
	return Token(words[0])
}
