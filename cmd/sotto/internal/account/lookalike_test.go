package account

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The messenger's tests read the same pairs.
func TestNamesResembleAsInTheMessenger(t *testing.T) {
	data, err := os.ReadFile("testdata/names.json")
	require.NoError(t, err)
	var pairs struct{ Alike, Different [][2]string }
	require.NoError(t, json.Unmarshal(data, &pairs))
	require.NotEmpty(t, pairs.Alike)
	require.NotEmpty(t, pairs.Different)

	beside := func(pair [2]string) string {
		return unusedName([]contactLine{{Contact: Contact{Name: pair[0]}}}, pair[1])
	}
	for _, pair := range pairs.Alike {
		assert.Equal(t, TidyName(pair[1])+"-2", beside(pair), "beside %s", pair[0])
	}
	for _, pair := range pairs.Different {
		assert.Equal(t, pair[1], beside(pair), "beside %s", pair[0])
	}
}
