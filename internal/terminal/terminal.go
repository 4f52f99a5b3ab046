// Package terminal detects terminals and redirected input, and provides line editing for interactive programs.
package terminal
