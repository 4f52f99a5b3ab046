package probe

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/relay/client"
)

// This file checks the features of sessions with handshake v2 (spec native.md).

// logInRecipient logs in the second client, unless an earlier check has done so.
func (d *doctor) logInRecipient(ctx context.Context) error {
	if d.recipient != nil {
		return nil
	}
	recipient, err := crypto.GenerateIdentity()
	if err != nil {
		return err
	}
	d.recipient, err = d.logIn(ctx, recipient)
	return err
}

func (d *doctor) checkRequest(ctx context.Context) (status, text, advice string) {
	start := time.Now()
	answer, err := d.sender.request(ctx, `{"t":"capabilities"}`)
	if err != nil {
		return unanswered("tell its capabilities", err)
	}
	var capabilities frame.Capabilities
	if err := json.Unmarshal(answer.Payload, &capabilities); err != nil {
		return statusFail, "its capabilities are none: " + err.Error(), "is it a sotto relay?"
	}
	d.capabilities = &capabilities
	return statusOK, fmt.Sprintf("requests are answered in %v; it is version %s, and its load %s", since(start), capabilities.Version, capabilities.LoadTier), ""
}

// checkAck checks that the recipient's signed acknowledgement reaches the sender.
func (d *doctor) checkAck(ctx context.Context) (status, text, advice string) {
	fail := func(what string, err error) (string, string, string) {
		return statusFail, what + ": " + err.Error(), "see the relay's log"
	}
	if err := d.logInRecipient(ctx); err != nil {
		return fail("a second login", err)
	}
	start := time.Now()
	id, err := d.sender.Send(ctx, d.recipient.id.Public(), "to be acknowledged")
	if err != nil {
		return fail("sending to somebody who is there", err)
	}
	f, err := d.recipient.next(ctx, frame.TypeSealed, id)
	if err != nil {
		return fail("a message to somebody who is there", err)
	}
	d.recipient.client.Ack(&f)
	for {
		receipt, err := d.sender.Receipt(ctx, id)
		switch {
		case err != nil:
			return fail("the receipt of one who has read", err)
		case receipt.Status != frame.ReceiptAcknowledged:
			continue // a receipt from the relay, not the recipient
		}
		if err := brepclient.VerifyAck(&receipt, d.sender.id.Public(), d.recipient.id.Public()); err != nil {
			return statusFail, "a receipt that the recipient has not signed: " + err.Error(), "the relay lies, or is damaged: use another"
		}
		return statusOK, fmt.Sprintf("a message and the receipt that its recipient has signed take %v", since(start)), ""
	}
}

// checkCard checks that the relay stores a card, returns it to another client, and erases it.
func (d *doctor) checkCard(ctx context.Context) (status, text, advice string) {
	if err := d.logInRecipient(ctx); err != nil {
		return statusFail, "a second login: " + err.Error(), "see the relay's log"
	}
	keys, err := crypto.GenerateCardKeys()
	if err != nil {
		return statusFail, err.Error(), "this machine has no randomness"
	}
	now := time.Now()
	card, err := crypto.NewCard(d.sender.id, 1, now, now.Add(time.Hour), keys)
	if err != nil {
		return statusFail, err.Error(), "is the clock of this machine right?"
	}
	encoded := base64.StdEncoding.EncodeToString(card.Bytes())
	_, err = d.sender.request(ctx, `{"t":"put_card","card":"`+encoded+`"}`)
	if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeExpired {
		return statusFail, "by the relay's clock, a new card is not valid", "check the clocks of the relay and of this machine"
	}
	if err != nil {
		return unanswered("keep a card", err)
	}
	answer, err := d.recipient.request(ctx, `{"t":"get_card","key":"`+d.sender.id.Public().String()+`"}`)
	if err != nil {
		return unanswered("give out a card", err)
	}
	if answer.Text("card") != encoded {
		return statusFail, "a card comes back changed", "the relay lies, or is damaged: use another"
	}
	if _, err := d.sender.request(ctx, `{"t":"erase"}`); err != nil {
		return unanswered("erase what it keeps", err)
	}
	return statusOK, "a card is kept, given out and erased", ""
}

// checkTopic checks that a publication reaches a subscriber unchanged.
func (d *doctor) checkTopic(ctx context.Context) (status, text, advice string) {
	fail := func(what string, err error) (string, string, string) {
		if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeDenied && d.HasToken() {
			return statusWarn, "the token does not permit topics under doctor/", "no harm if it is limited to other topics"
		}
		return unanswered(what, err)
	}
	if err := d.logInRecipient(ctx); err != nil {
		return fail("let a second client in", err)
	}
	topic := "doctor/" + d.sender.id.Public().String() // no other client uses it
	if _, err := d.recipient.request(ctx, `{"t":"subscribe","topic":"`+topic+`"}`); err != nil {
		return fail("let subscribe to a topic", err)
	}
	start := time.Now()
	published := frame.Publication{Name: []byte(topic), Content: []byte("news")}
	f := frame.Brep{Type: frame.TypePublish, Flags: frame.FlagReceipt, Payload: published.Append(nil)}
	_, _ = rand.Read(f.ID[:]) // never fails
	f.Signature = crypto.SignFrame(d.sender.id, uint8(f.Type), f.ID, f.Payload)
	if err := d.sender.client.Send(ctx, &f); err != nil {
		return fail("let publish to a topic", err)
	}
	receipt, err := d.sender.Receipt(ctx, f.ID)
	if err == nil && receipt.Status == frame.ReceiptRefused {
		err = &client.RefusedError{Code: receipt.Code, Reason: receipt.Reason}
	}
	if err != nil {
		return fail("let publish to a topic", err)
	}
	got, err := d.recipient.next(ctx, frame.TypeMessage, f.ID)
	if err != nil {
		return fail("bring what was published", err)
	}
	if string(got.Payload) != string(f.Payload) || got.Signature != f.Signature {
		return statusFail, "what was published comes changed", "the relay lies, or is damaged: use another"
	}
	return statusOK, fmt.Sprintf("what is published to a topic comes in %v", since(start)), ""
}

// unanswered returns the result for a request that failed.
func unanswered(what string, err error) (status, text, advice string) {
	return statusFail, "it did not " + what + ": " + err.Error(), "see the relay's log; does a policy forbid it?"
}
