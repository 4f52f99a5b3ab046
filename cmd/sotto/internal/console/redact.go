package console

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/pasted"
)

// credentials captures what may be a password: the text before the @ of a URL, however mistyped, or
// all that follows a parameter named password.
var credentials = regexp.MustCompile(`(?is):/*(.+@)|(password\s*=.+)`)

// tokenInArgument captures a token wherever it was put: after a name that ends in "token=" or "token:", after
// "Bearer", or in the shape of a JWT. It also captures the secret in the link to a stored file or a group.
var tokenInArgument = regexp.MustCompile(`(?i:token[=:])([^&]+)|(?i:\bbearer\s+)(\S+)|(eyJ[\w-]+\.[\w-]+\.[\w-]*)|(?:/file/#|#join=)([\w-]+)`)

// partOfLink matches the pieces of the secret in a link that has been folded or wrapped.
var partOfLink = regexp.MustCompile(`[\w-]{40,}`)

// secretFlag matches --token and --header, with the value if it is in the same argument.
var secretFlag = regexp.MustCompile(`(?s)^--?(token|header)(?:[=\s](.*))?$`)

// Redact removes the credentials in command-line arguments from text. An error message may quote a
// URL that was given in the wrong place, or show it as a path. Secrets of a known form are removed
// wherever they came from.
func Redact(text string, args []string) string {
	for _, arg := range args {
		for _, match := range credentials.FindAllStringSubmatch(arg, -1) {
			if match[1] != "" {
				text = mask(text, match[1], "xxxxx@")
			} else {
				text = mask(text, match[2], "password=xxxxx")
			}
		}
	}
	return input.MaskSecrets(MaskTokens(text, tokensIn(args)))
}

// Redact is like the function, but also removes the values of SOTTO_TOKEN and SOTTO_HEADER.
func (c *Console) Redact(text string, args []string) string {
	token, _ := c.LookupEnv("SOTTO_TOKEN")
	headers, _ := c.LookupEnv("SOTTO_HEADER")
	args = append(slices.Clip(args), "--token="+token)
	for line := range strings.Lines(headers) {
		args = append(args, "--header="+line)
	}
	return Redact(text, args)
}

// tokensIn returns the tokens and header values in command-line arguments.
func tokensIn(args []string) (secrets []string) {
	for i, arg := range args {
		for _, match := range tokenInArgument.FindAllStringSubmatch(arg, -1) {
			secrets = append(secrets, cmp.Or(match[1:]...))
		}
		if pasted.Misplaced(arg) != nil {
			secrets = append(secrets, partOfLink.FindAllString(arg, -1)...)
		}
		match := secretFlag.FindStringSubmatch(arg)
		if match == nil {
			continue
		}
		values := args[i+1:]
		if match[2] != "" || strings.HasSuffix(arg, "=") {
			values = append([]string{match[2]}, values...)
		}
		// Without quotes, the shell splits "Name: Bearer value" into several arguments.
		for _, value := range values {
			if _, rest, found := strings.Cut(value, ":"); found && match[1] == "header" {
				value = rest
			}
			value = input.Token(value)
			value = cmp.Or(input.TokenInNote(value), value)
			if value != "" && !strings.EqualFold(value, "Bearer") && !strings.EqualFold(value, "Basic") {
				secrets = append(secrets, value)
				break
			}
		}
	}
	return secrets
}

// shortSecret is the length below which a secret is masked only as a whole quoted string. It might
// otherwise be part of an ordinary word.
const shortSecret = 6

// MaskTokens replaces the secrets in text.
func MaskTokens(text string, secrets []string) string {
	for _, secret := range secrets {
		if len(secret) < shortSecret {
			text = strings.ReplaceAll(text, strconv.Quote(secret), `"xxxxx"`)
		} else {
			text = mask(text, secret, "xxxxx")
		}
	}
	return text
}

// mask replaces secret in text, also where it was quoted or treated as a path.
func mask(text, secret, with string) string {
	quoted := strconv.Quote(secret)
	return strings.NewReplacer(secret, with, quoted[1:len(quoted)-1], with, filepath.Clean(secret), with).Replace(text)
}
