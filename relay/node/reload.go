package node

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// reloaders returns the steps of [Node.Reload].
func reloaders(c *Config, _ *relay.Server) []func() error {
	file, ok := c.Contacts.(interface {
		Reload() ([]crypto.PublicKey, error)
	})
	if !ok {
		return c.Reloaders
	}
	return append(slices.Clone(c.Reloaders), func() error { _, err := file.Reload(); return err })
}
