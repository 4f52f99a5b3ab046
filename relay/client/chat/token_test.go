package chat

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client/files"
)

func FuzzFindToken(f *testing.F) {
	var people [3]*crypto.Identity
	for i := range people {
		id, err := crypto.IdentityFromSeed(bytes.Repeat([]byte{byte(i + 1)}, 32))
		require.NoError(f, err)
		people[i] = id
	}
	author, admin, member := people[0], people[1], people[2]
	token := files.Token(bytes.Repeat([]byte{7}, 16))
	ref := (&fileref.Ref{ID: fileref.IDOf(token)}).Encode()
	hidden := hideToken(author, token, []crypto.PublicKey{author.Public(), admin.Public()})
	assert.Equal(f, "Aax97EuukQMbg9RNqaG1AmcPCWlcdFRIOYcl6Cc-a_Zn", hidden, "the example of chat.md")
	for _, user := range []*crypto.Identity{author, admin} {
		got, _ := findToken(user, author.Public(), &File{Ref: ref, Erase: hidden})
		assert.Equal(f, token, got)
	}
	f.Add(hidden)
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		_, found := findToken(member, author.Public(), &File{Ref: ref, Erase: text})
		assert.False(t, found, "it was not hidden for this member")
		_, found = findToken(admin, member.Public(), &File{Ref: ref, Erase: text})
		assert.False(t, found, "the member has copied it")
	})
}
