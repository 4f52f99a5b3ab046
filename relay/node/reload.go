package node

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// reloaders returns the steps of [Node.Reload] that come before the sessions are checked.
func reloaders(c *Config) []func() error {
	steps := slices.Clone(c.Reloaders)
	if file, ok := c.Contacts.(interface {
		Reload() ([]crypto.PublicKey, error)
	}); ok {
		steps = append(steps, func() error { _, err := file.Reload(); return err })
	}
	if access, ok := c.Access.(interface{ Reload() error }); ok {
		steps = append(steps, access.Reload)
	}
	return steps
}
