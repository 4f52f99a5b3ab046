package client

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

const exampleGroupID = "00010203040506070809aabbccddeeff"

func TestGroupNameOpensTheGroup(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		c := r.client(testenv.NumberedIdentity(1), func(*Config) {})
		g, err := c.NewGroup(t.Context())
		require.NoError(t, err)
		require.Regexp(t, "^"+g.Owner().String()+"/[0-9a-f]{32}$", g.String())
		for _, text := range []string{g.String(), " \t" + strings.ToUpper(g.String()) + "\r\n"} {
			owner, id, err := ParseGroupName(text)
			require.NoError(t, err)
			assert.NoError(t, c.Group(owner, id).Err())
			assert.Equal(t, g.String(), c.Group(owner, id).String())
		}
	})
}

func TestInvalidGroupNames(t *testing.T) {
	key := testenv.NumberedIdentity(1).Public().String()
	for text, want := range map[string]string{
		"":                                   "the form OWNER/ID",
		key:                                  "the form OWNER/ID",
		key + ":" + exampleGroupID:           "the form OWNER/ID",
		"/" + exampleGroupID:                 "64 hexadecimal digits",
		exampleGroupID + "/" + key:           "64 hexadecimal digits",
		key + " /" + exampleGroupID:          "64 hexadecimal digits",
		key[1:] + "g/" + exampleGroupID:      "64 hexadecimal digits",
		key + "/":                            "32 hexadecimal digits",
		key + "/" + exampleGroupID[1:]:       "32 hexadecimal digits",
		key + "/" + exampleGroupID + "00":    "32 hexadecimal digits",
		key + "/" + exampleGroupID[1:] + "/": "32 hexadecimal digits",
	} {
		owner, id, err := ParseGroupName(text)
		require.ErrorIs(t, err, crypto.ErrMalformed, text)
		assert.ErrorContains(t, err, want, text)
		assert.NotContains(t, err.Error(), key[1:])
		assert.Zero(t, owner)
		assert.Zero(t, id)
	}
	_, _, err := ParseGroupName(strings.Repeat("0", 64) + "/" + exampleGroupID)
	assert.ErrorIs(t, err, crypto.ErrWeakKey)
}

func FuzzParseGroupName(f *testing.F) {
	name := testenv.NumberedIdentity(1).Public().String() + "/" + exampleGroupID
	for _, seed := range []string{name, " " + strings.ToUpper(name) + "\n", name[1:], name + "/", "/"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		owner, id, err := ParseGroupName(text)
		if err != nil {
			require.Zero(t, owner)
			require.Zero(t, id)
			return
		}
		require.NoError(t, owner.Check())
		require.Equal(t, strings.ToLower(strings.TrimSpace(text)), new(Client).Group(owner, id).String())
	})
}
