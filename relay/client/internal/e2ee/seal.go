package e2ee

import (
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// ErrClearFile is returned for a file in a DATA frame, which has no room for its name.
var ErrClearFile = errors.New("the option Clear cannot carry a file name; send the File sealed or with Signed")

// A Sealer fills in the payload and signature of outgoing frames. Their ID must be set before.
type Sealer struct {
	Identity   *crypto.Identity
	Contacts   *Contacts
	LetterKeys *crypto.LetterKeys

	// ManualKey returns the X25519 key of a contact who gets ENCRYPTED_DATA instead of SEALED.
	ManualKey func(crypto.PublicKey) (crypto.X25519Key, bool)

	// Sealed, if set, is told the suite of each message that Protect or SealToCard has sealed.
	Sealed func(to crypto.PublicKey, id [16]byte, suite crypto.Suite)
}

// Protect puts content into a frame of type DATA or SIGNED_DATA. For any other type, it chooses
// the strongest encryption that the recipient supports and sets the type, which may need a lookup
// in the Directory. It returns the serial of the card that it sealed to, or zero.
//
// If useLetterKey is set, a frame for a card is sealed with a letter key.
func (s *Sealer) Protect(
	ctx context.Context, f *frame.Brep, to crypto.PublicKey, content crypto.Content, useLetterKey bool,
) (serial uint64, err error) {
	switch f.Type {
	case frame.TypeData:
		if content.Type == crypto.File {
			return 0, badContent(ErrClearFile)
		}
		f.Payload = append(to[:], content.Data...)
		return 0, nil
	case frame.TypeSignedData:
		f.Payload, f.Signature, err = crypto.SignContent(s.Identity, to, content)
		return 0, badContent(err)
	}
	if key, ok := s.ManualKey(to); ok {
		if err := s.Contacts.checkNoCard(ctx, to); err != nil {
			return 0, err
		}
		f.Type = frame.TypeEncryptedData
		f.Payload, f.Signature, err = crypto.SealEncrypted(s.Identity, to, key, content)
		return 0, badContent(err)
	}
	switch card, err := s.Contacts.cardFor(ctx, to); {
	case err != nil:
		return 0, err
	case card == nil:
		return 0, s.report(f, to, crypto.SuiteX25519, s.SealToIdentity(f, to, content))
	case useLetterKey:
		f.Type = frame.TypeSealed
		f.Payload, f.Signature, err = s.LetterKeys.Seal(card, f.ID, content)
		return card.Serial(), s.report(f, to, crypto.SuiteXWing, badContent(err))
	default:
		return card.Serial(), s.SealToCard(f, card, content)
	}
}

// SealToCard makes f a SEALED frame for the keys of a card (suite 3).
func (s *Sealer) SealToCard(f *frame.Brep, card *crypto.Card, content crypto.Content) error {
	return s.report(f, card.Identity(), crypto.SuiteXWing, s.seal(f, card.SealKey(crypto.SuiteXWing), content))
}

// SealToLastingCard makes f a SEALED frame for a key block.
func (s *Sealer) SealToLastingCard(f *frame.Brep, card *crypto.LastingCard, content crypto.Content) error {
	return s.report(f, card.Identity(), crypto.SuiteXWing, s.seal(f, card.SealKey(), content))
}

// report calls Sealed unless sealing has failed with err, which it returns.
func (s *Sealer) report(f *frame.Brep, to crypto.PublicKey, suite crypto.Suite, err error) error {
	if err == nil && s.Sealed != nil {
		s.Sealed(to, f.ID, suite)
	}
	return err
}

// SealToIdentity makes f a SEALED frame for the key derived from the recipient's identity
// (suite 2), which all of its sessions can open.
func (s *Sealer) SealToIdentity(f *frame.Brep, to crypto.PublicKey, content crypto.Content) error {
	key, err := to.SealKey()
	if err != nil {
		return err
	}
	return s.seal(f, key, content)
}

func (s *Sealer) seal(f *frame.Brep, key *crypto.SealKey, content crypto.Content) (err error) {
	f.Type = frame.TypeSealed
	f.Payload, f.Signature, err = crypto.Seal(s.Identity, key, f.ID, content)
	return badContent(err)
}

func badContent(err error) error {
	if err != nil {
		err = fmt.Errorf("client: content: %w", err)
	}
	return err
}
