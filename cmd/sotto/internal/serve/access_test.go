package serve

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/relay/access"
)

func TestClientsTokenDoesNotPassForAPrivateRelay(t *testing.T) {
	for name, c := range map[string]struct {
		options Options
		refused bool
	}{
		"all addresses":  {Options{Listen: []string{"ws://127.0.0.1:5", "tcp://:6"}}, true},
		"behind a proxy": {Options{TrustedProxies: []string{"127.0.0.1"}}, true},
		"loopback":       {Options{Listen: []string{"ws://localhost:5", "ws://[::1]:5"}}, false},
		"private":        {Options{Listen: []string{"ws://:5"}, Access: new(access.Config)}, false},
	} {
		_, err := newService(map[string]string{"SOTTO_TOKEN": "hush"}, c.options)
		if !c.refused {
			assert.NoError(t, err, name)
		} else if assert.ErrorContains(t, err, "serve ignores SOTTO_TOKEN; to make it private, use --tokens", name) {
			assert.NotContains(t, err.Error(), "hush")
		}
	}
}
