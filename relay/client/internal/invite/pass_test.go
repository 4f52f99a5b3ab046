package invite

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPassOfTheVector(t *testing.T) {
	var vector struct{ Text, Pass, PassID string }
	text, err := os.ReadFile("testdata/vector.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &vector))
	link, err := ParseLink(vector.Text)
	require.NoError(t, err)
	assert.Equal(t, vector.Pass, link.Pass())
	assert.Equal(t, vector.PassID, link.PassID())
}
