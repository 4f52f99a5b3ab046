package brepclient

import (
	"crypto/subtle"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
)

// VerifyAck checks a receipt with status frame.ReceiptAcknowledged. It returns nil if the
// receipt names recipient and has its valid signature over sender and the message ID.
// Otherwise it returns an error of package crypto.
func VerifyAck(r *frame.Receipt, sender, recipient crypto.PublicKey) error {
	if r.Recipient != recipient {
		return crypto.ErrSignature
	}
	return crypto.Verify(recipient, wire.AckProof(sender, r.ID), &r.Signature)
}

// HasToken reports whether a receipt for an acknowledged message names recipient, and has the letter's token in place
// of the signature.
func HasToken(r *frame.Receipt, recipient crypto.PublicKey, token crypto.ReceiptToken) bool {
	var want [64]byte
	copy(want[:], token[:])
	return r.Recipient == recipient && subtle.ConstantTimeCompare(r.Signature[:], want[:]) == 1
}
