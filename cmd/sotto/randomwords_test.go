//go:build long || medium

package main

import "regexp"

// randomWords matches a fingerprint, or the words that two devices compare.
var randomWords = regexp.MustCompile(`(?m)\([a-z]+( [a-z]+){5}\)|^    [a-z]+( [a-z]+){5}$`)

// withoutRandomWords serves tests that look for the absence of an ordinary word, such as "direct" or "token".
func withoutRandomWords(text string) string { return randomWords.ReplaceAllString(text, "") }
