package brepclient

import (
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
