package client

import (
	"context"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
)

// keyBlocks seals and opens the frames that give the members of a hosted roster their key.
type keyBlocks struct {
	self   crypto.PublicKey
	keys   *e2ee.Keyring
	sender *sender
}

// sealKeyBlock returns the key block of a draft, and errors for the members that have no frame in it. It
// reuses the frames of s, except for the members in again, whose cards it looks up anew. fatal is set
// if the Client lacks a frame for another reason than its card, since a crash could then lose the key.
func (b *keyBlocks) sealKeyBlock(ctx context.Context, n groupName, s *groupState, d *groupDraft, again []crypto.PublicKey) (_ []byte, unsealed, fatal error) {
	block, renew := roster.NewKeyBlock(n.address(), d.key, s.LogKeys), setOf(again)
	var reusable map[crypto.PublicKey][]byte
	if openLogKeys(s.Roster, d.key) != nil {
		old, _ := roster.ParseKeyBlock(s.Roster.KeyBlock)
		reusable = old.Frames
	}
	var mu sync.Mutex
	unsealed = forEachMember(append(slices.Clone(d.members), n.owner), func(to crypto.PublicKey) error {
		encoded := reusable[to]
		if renew[to] {
			b.sender.sealer.Contacts.Expire(ctx, to)
		}
		var err error
		if renew[to] || reusable == nil {
			f := frame.Brep{ID: wire.MarkSealed(randomID()), Sender: b.self}
			if _, err = b.sender.sealer.Protect(ctx, &f, to, roster.Content(d.key, nil)); err == nil && f.Type == frame.TypeSealed {
				encoded = f.Append(nil)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if encoded != nil {
			block.Frames[to] = encoded
		}
		if to == b.self && !e2ee.IsCardError(err) {
			fatal = err
		}
		return cardError(to, err, b.sender.skew)
	})
	return block.Encode(), unsealed, fatal
}

// openFrame returns the group key that a roster's key block has for the Client, or nil.
func (b *keyBlocks) openFrame(r *roster.Roster) *crypto.GroupKey {
	block, err := roster.ParseKeyBlock(r.KeyBlock)
	if err != nil {
		return nil
	}
	f, err := frame.DecodeBrep(block.Frames[b.self])
	if err != nil {
		return nil
	}
	content, _, err := b.keys.Open(&f)
	if err != nil || content.Type != roster.ContentType {
		return nil
	}
	if key, _, err := roster.ParseContent(content.Data); err == nil && key.ID() == r.Admins.Group && openLogKeys(r, key) != nil {
		return key
	}
	return nil
}
