package client

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/relay/client/internal/mode"
)

func TestModeFollowsFromConfig(t *testing.T) {
	for name, c := range map[string]struct {
		config Config
		want   mode.Mode
	}{
		"default":          {Config{}, mode.Mode{Login: mode.Exclusive}},
		"groups only":      {Config{GroupsOnly: true}, mode.Mode{Login: mode.Exclusive, GroupsOnly: true}},
		"secondary":        {Config{Secondary: true}, mode.Mode{Login: mode.Secondary}},
		"standby":          {Config{Standby: true}, mode.Mode{Login: mode.Standby}},
		"shared":           {Config{SharedIdentity: true}, mode.Mode{Login: mode.Standby, Shared: true}},
		"shared secondary": {Config{SharedIdentity: true, Secondary: true}, mode.Mode{Login: mode.Secondary, Shared: true}},
		"pool":             {Config{Pool: true}, mode.Mode{Login: mode.Worker, Shared: true}},
	} {
		assert.Equal(t, c.want, c.config.mode(), name)
	}
}
