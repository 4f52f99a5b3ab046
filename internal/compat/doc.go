// Package compat tests that data written by the last release can still be read. It has no
// code of its own. tools/baseline regenerates its fixtures.
package compat
