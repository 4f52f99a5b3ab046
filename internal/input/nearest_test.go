package input

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestNearest(t *testing.T) {
	words := []string{"brep-rate", "brep-burst", "handshake-timeout"}
	for in, want := range map[string]string{
		"": "brep-rate", "brep-rat": "brep-rate", "rate": "brep-rate", "breb-brust": "brep-burst", "handshake-timout": "handshake-timeout",
	} {
		assert.Equal(t, want, Nearest(in, words), in)
	}
	assert.Equal(t, 3, edits("kitten", "sitting"))
}
