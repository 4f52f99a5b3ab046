package mailbox

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
)

// Contacts decides which keys may use the mailbox. *policy.KeyFile implements it with a
// file of keys, which its Watch method reloads on changes.
type Contacts interface {
	// Known reports whether key is a contact. It is called for each signed request, and again
	// whenever a stream or long poll wakes up. It must be safe for concurrent use, and return
	// when ctx is done. An error is logged and answered with 503; an open stream just ends.
	Known(ctx context.Context, key crypto.PublicKey) (bool, error)
}

// Open is a [Contacts] that admits every key.
type Open struct{}

// Known returns true.
func (Open) Known(context.Context, crypto.PublicKey) (bool, error) { return true, nil }

// nobody are the Contacts of a Handler that was given none.
type nobody struct{}

func (nobody) Known(context.Context, crypto.PublicKey) (bool, error) { return false, nil }
