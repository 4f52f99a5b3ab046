// Package terminal decides which characters of untrusted text may be printed, and provides
// line editing for interactive programs.
package terminal

import "github.com/sotto-relay/sotto/internal/escape"

// Safe reports whether r may be printed; see [escape.Safe].
func Safe(r rune) bool { return escape.Safe(r) }
