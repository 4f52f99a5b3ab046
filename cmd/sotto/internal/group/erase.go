package group

import (
	"crypto/subtle"
	"encoding/base64"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// This file implements spec chat.md, "Erasing a file".

const (
	eraseVersion = 1
	maxErasers   = 32
)

// describeFile describes a file that the user has just stored, so that whoever may delete its post can erase it too.
func (s *session) describeFile(ref files.Ref, name, mediaType string) *attachment {
	erasers := slices.Compact(append([]crypto.PublicKey{s.client.Key(), s.group.Owner()}, s.group.Admins()...))
	return &attachment{
		Ref: ref.String(), Name: name, Size: ref.Size(), Type: mediaType,
		Erase: hideToken(s.identity, ref.Token(), erasers[:min(len(erasers), maxErasers)]),
	}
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

// findToken returns the token of a file that author has posted, if author has hidden it for the user. What was copied from
// somebody else's post yields none.
func findToken(user *crypto.Identity, author crypto.PublicKey, file *attachment) (token files.Token, found bool) {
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
