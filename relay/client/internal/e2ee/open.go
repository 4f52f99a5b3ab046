package e2ee

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// A Protection says how a message was protected. Package client documents the values.
type Protection uint8

// Protections, from the weakest to the strongest.
const (
	Clear Protection = iota
	Unsigned
	Legacy
	Signed
	Encrypted
	Sealed
)

// UnreadableRemedy tells the user what to do about a message for a key that is missing.
const UnreadableRemedy = "receive it with the Store that has its key, or have it sent again; " +
	"if several devices use this identity, set Config.SharedIdentity on each"

var (
	// ErrUnreadable means that a message is authentic and addressed to us, but we lack its key.
	ErrUnreadable = errors.New("client: the recipient could not open the message")

	// ErrRecipient means that an unprotected message names another recipient.
	ErrRecipient = errors.New("client: the message is addressed to another recipient")
)

// Opened is the verified and decrypted content of a frame.
type Opened struct {
	crypto.Content
	Protection Protection
	Token      crypto.ReceiptToken // zero unless the frame has a letter key
}

// Open verifies and decrypts a frame of type DATA, SIGNED_DATA, ENCRYPTED_DATA or SEALED. The content shares no
// memory with the frame. sent is when the relay accepted the frame, or zero if that is unknown.
func (r *Keyring) Open(f *frame.Brep, sent time.Time) (Opened, error) {
	switch f.Type {
	case frame.TypeSealed:
		return r.openSealed(f, sent)
	case frame.TypeEncryptedData:
		c, err := crypto.OpenEncrypted(r.identity, f.Sender, &f.Signature, f.Payload)
		if errors.Is(err, crypto.ErrOpen) && r.isRecipient(f) {
			err = fmt.Errorf("%w: it was encrypted to another X25519 key: %w", ErrUnreadable, err)
		}
		return Opened{Content: c, Protection: Encrypted}, err
	case frame.TypeSignedData:
		c, trust, err := crypto.OpenSigned(r.identity.Public(), f.Sender, &f.Signature, bytes.Clone(f.Payload))
		return Opened{Content: c, Protection: signedProtection(trust)}, err
	}
	c, err := r.openClear(f)
	return Opened{Content: c, Protection: Clear}, err
}

func (r *Keyring) isRecipient(f *frame.Brep) bool {
	self := r.identity.Public()
	return bytes.HasPrefix(f.Payload, self[:])
}

func (r *Keyring) openSealed(f *frame.Brep, sent time.Time) (Opened, error) {
	open := func(keys ...*crypto.OpenKey) (Opened, error) {
		c, token, err := crypto.OpenWithToken(f.Sender, f.ID, &f.Signature, f.Payload, keys...)
		return Opened{Content: c, Protection: Sealed, Token: token}, err
	}
	c, err := open(r.openKeys()...)
	head, malformed := frame.DecodeSealed(f.Payload)
	if err == nil {
		r.noteLetter(head.KeyID, sent)
	}
	if !errors.Is(err, crypto.ErrUnknownKey) || malformed != nil || !r.isRecipient(f) {
		return c, err
	}
	for key := range r.derivedAs(crypto.Suite(head.Suite), head.KeyID, sent) {
		if c, err := open(key); !errors.Is(err, crypto.ErrOpen) {
			return c, err
		}
	}
	if r.reload() {
		return r.openSealed(f, sent)
	}
	return c, fmt.Errorf("%w: %w; %s", ErrUnreadable, err, UnreadableRemedy)
}

func (r *Keyring) openClear(f *frame.Brep) (crypto.Content, error) {
	const keySize = len(crypto.PublicKey{})
	switch {
	case len(f.Payload) < keySize:
		return crypto.Content{}, crypto.ErrMalformed
	case !r.isRecipient(f):
		return crypto.Content{}, ErrRecipient
	}
	return crypto.Content{Type: crypto.Raw, Data: bytes.Clone(f.Payload[keySize:])}, nil
}

func signedProtection(t crypto.Trust) Protection {
	switch t {
	case crypto.Verified:
		return Signed
	case crypto.Legacy:
		return Legacy
	}
	return Unsigned
}
