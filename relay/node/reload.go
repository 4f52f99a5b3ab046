package node

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// reloaders returns the steps of [Node.Reload].
func reloaders(c *Config, srv *relay.Server) []func() error {
	steps := slices.Clone(c.Reloaders)
	if file, ok := c.Contacts.(interface {
		Reload() ([]crypto.PublicKey, error)
	}); ok {
		steps = append(steps, func() error { _, err := file.Reload(); return err })
	}
	if access, ok := c.Access.(interface{ Reload() error }); ok {
		steps = append(steps, access.Reload)
	}
	return append(steps, func() error {
		if ended := srv.Reauthenticate(); ended > 0 {
			c.Logger.Info("ended the sessions that are no longer admitted", "sessions", ended)
		}
		return nil
	})
}
