package chat

import (
	"crypto/subtle"
	"encoding/base64"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// This file implements spec chat.md, "Erasing a file".

const (
	eraseVersion = 1
	maxErasers   = 32
)

// HideToken returns the value of [File.Erase] for a file that a member has just stored. With it, the member, the group's owner
// and its present admins can erase the file.
func HideToken(group *client.Group, ref files.Ref) string {
	author := extension.PartsOf(group).Identity
	erasers := []crypto.PublicKey{author.Public()}
	for _, key := range append([]crypto.PublicKey{group.Owner()}, group.Admins()...) {
		if key != author.Public() && len(erasers) < maxErasers {
			erasers = append(erasers, key)
		}
	}
	return hideToken(author, ref.Token(), erasers)
}

// FindToken returns the token for [files.Erase] of a file that author has posted, if author has hidden it for the client's
// identity. A file that was copied from somebody else's message yields none.
func FindToken(c *client.Client, author crypto.PublicKey, file *File) (token files.Token, found bool) {
	return findToken(extension.PartsOf(c).Identity, author, file)
}

// hideToken returns the text from which only the erasers can get a token.
func hideToken(author *crypto.Identity, token files.Token, erasers []crypto.PublicKey) string {
	hidden := []byte{eraseVersion}
	for _, key := range erasers {
		mask, err := author.FileTokenMask(key, author.Public(), fileref.IDOf(token))
		if err == nil {
			subtle.XORBytes(mask[:], mask[:], token[:])
			hidden = append(hidden, mask[:]...)
		}
	}
	return base64.RawURLEncoding.EncodeToString(hidden)
}

func findToken(user *crypto.Identity, author crypto.PublicKey, file *File) (token files.Token, found bool) {
	ref, err := fileref.Parse(file.Ref)
	if err != nil {
		return files.Token{}, false
	}
	hidden, err := base64.RawURLEncoding.DecodeString(file.Erase)
	if err != nil || len(hidden)%len(token) != 1 || hidden[0] != eraseVersion {
		return files.Token{}, false
	}
	mask, err := user.FileTokenMask(author, author, ref.ID)
	if err != nil {
		return files.Token{}, false
	}
	for candidate := range slices.Chunk(hidden[1:], len(token)) {
		subtle.XORBytes(token[:], candidate, mask[:])
		if fileref.IDOf(token) == ref.ID {
			return token, true
		}
	}
	return files.Token{}, false
}
