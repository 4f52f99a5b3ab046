package main

import (
	"strings"
	"testing"
)

const changelog = `# Changelog

## Unreleased

### Upgrading

- Call Dial instead
  of Open.

### New

- Dial is faster.

## First release

### Upgrading

- Rename the store.
`

func TestListedBreaksPass(t *testing.T) {
	const list = "# A comment.\n\nCall Dial instead of Open\n    p: Open: removed\n\tq: removed\n    sdk: Client.open\n"
	if report := check([]string{"p: Open: removed", "q: removed"}, list, changelog); report != "" {
		t.Error(report)
	}
}

func TestDisagreementsAreReported(t *testing.T) {
	const (
		unlisted = "or list them in tools/breaks.txt:\n    "
		stale    = "are not breaks. Remove them:\n    "
		noStep   = `under "Unreleased" and "Upgrading":` + "\n    "
		open     = "p: Open: removed\n"
	)
	for _, c := range []struct{ name, list, want string }{
		{"break that is not listed", "Call Dial\n", unlisted + open},
		{"entry that is no break", "Call Dial\n " + open + " p: Close: removed\n", stale + "p: Close: removed\n"},
		{"unknown step", "Call Connect\n " + open, noStep + open},
		{"entry above all steps", " " + open, noStep + open},
		{"phrase from the news", "Dial is faster\n " + open, noStep + open},
		{"step of an earlier release", "Rename the store\n " + open, noStep + open},
		{"unknown step of the SDK", "Call Dial\n " + open + "Call connect\n sdk: Client.open\n", noStep + "sdk: Client.open\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			report := check([]string{"p: Open: removed"}, c.list, changelog)
			if !strings.HasSuffix(report, c.want) || strings.Count(report, "\n") != 2 {
				t.Errorf("got %q, want one paragraph that ends with %q", report, c.want)
			}
		})
	}
}
