package main

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// credentials captures what may be a password: the text before the @ of a URL, however mistyped, or
// all that follows a parameter named password.
var credentials = regexp.MustCompile(`(?is):/*(.+@)|(password\s*=.+)`)

// redact removes the credentials in command-line arguments from text. An error message may quote a
// URL that was given in the wrong place, or show it as a path.
func redact(text string, args []string) string {
	for _, arg := range args {
		for _, match := range credentials.FindAllStringSubmatch(arg, -1) {
			secret, mask := match[1], "xxxxx@"
			if secret == "" {
				secret, mask = match[2], "password=xxxxx"
			}
			quoted := strconv.Quote(secret)
			text = strings.NewReplacer(secret, mask, quoted[1:len(quoted)-1], mask, filepath.Clean(secret), mask).Replace(text)
		}
	}
	return text
}
