package client

import (
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
)

// A CardError reports that a message was not sent because the contact's card is invalid or
// contradicts what is known about it. This indicates a long absence ([ErrCardExpired]), an attack, or a relay that has lost its
// data. Use errors.Is to find the cause, and [Client.Forget] to start over with the contact.
type CardError struct {
	Contact crypto.PublicKey
	Err     error
}

func (e *CardError) Error() string {
	return fmt.Sprintf("client: card of %v: %v", e.Contact, e.Err)
}

// Unwrap returns e.Err, which is or wraps one of the ErrCard errors.
func (e *CardError) Unwrap() error { return e.Err }

// Causes of a [CardError].
var (
	// ErrCardForged means that the card is malformed or its signature is invalid.
	ErrCardForged = e2ee.ErrCardForged

	// ErrCardSwapped means that the card belongs to another identity.
	ErrCardSwapped = e2ee.ErrCardSwapped

	// ErrCardTime means that the card has expired or is not valid yet.
	ErrCardTime = e2ee.ErrCardTime

	// ErrCardRolledBack means that a higher serial was seen before or given to Client.Pair, or
	// that a different card had the same serial.
	ErrCardRolledBack = e2ee.ErrCardRolledBack

	// ErrCardWithheld means that the relay has no card, although one was seen before or
	// announced to Client.Pair. This also happens if the contact has erased it.
	ErrCardWithheld = e2ee.ErrCardWithheld

	// ErrCardExpired wraps ErrCardWithheld, and means that the known card is also past its end. That happens after 44 to 90
	// days of absence, until the contact connects again. The message is refused because the relay could be hiding a newer card.
	ErrCardExpired = e2ee.ErrCardExpired

	// ErrCardUnused means that Config.Contacts returned an X25519 key for a contact known to
	// have a card. Using that key would be a downgrade.
	ErrCardUnused = e2ee.ErrCardUnused
)

// cardError turns the reason for which a contact's card was rejected into a *CardError. It returns
// other errors unchanged.
func cardError(contact crypto.PublicKey, err error, clock *connection.Skew) error {
	switch {
	case errors.Is(err, ErrCardTime), err == ErrCardExpired:
		return &CardError{contact, clock.Explain(err)}
	case e2ee.IsCardError(err):
		return &CardError{contact, err}
	}
	return err
}
