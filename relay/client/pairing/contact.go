package pairing

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// PurposeContact is the Options.Purpose of sides that go on to call [ExchangeContacts], such as sotto pair
// and the demo.
const PurposeContact = "contact"

const maxName = 256

// A Contact is what one side tells the other about itself.
type Contact struct {
	// Pairing has the side's key, and the relay at which it receives mail.
	Pairing crypto.Pairing

	// Name is what the side suggests to be called, in up to 256 bytes of UTF-8. It may be empty. The peer's
	// is untrusted: escape it, and do not let it replace a contact that has this name already.
	Name string
}

// OwnContact publishes the card of c, and returns the Contact by which others reach c at its relay, whose
// ws or wss URL is given. Call it before Invite or Join, so that a mistake does not use up a code.
func OwnContact(ctx context.Context, c *client.Client, relay, name string) (Contact, error) {
	u, err := parseRelay(relay)
	if err != nil {
		return Contact{}, fmt.Errorf("pairing: invalid relay: %w", err)
	}
	if u.Scheme != "ws" && u.Scheme != "wss" {
		return Contact{}, errors.New("pairing: the relay of a contact needs a ws:// or wss:// URL")
	}
	if err := c.PublishCard(ctx); err != nil {
		return Contact{}, err
	}
	own := Contact{Pairing: c.Pairing(), Name: name}
	own.Pairing.Host, own.Pairing.Path, own.Pairing.TLS = u.Host, u.EscapedPath(), u.Scheme == "wss"
	if _, err := decodeContact(own.encode()); err != nil {
		return Contact{}, fmt.Errorf("pairing: invalid contact: %w", err)
	}
	return own, nil
}

// ExchangeContacts sends own, which comes from [OwnContact], returns the peer's Contact, and closes ch.
// The key in the result is always that of ch.Peer. Keep the String of its Pairing: dial.Connect takes
// that as a target, and at the same relay client.Client.Pair takes the Pairing.
//
// It fails with channel.ErrTimeout after 30 seconds.
func ExchangeContacts(ctx context.Context, ch *channel.Channel, own Contact) (Contact, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, exchangeTimeout, channel.ErrTimeout)
	defer cancel()
	peer, err := exchangeContacts(ctx, ch, own)
	if err != nil {
		ch.Abort()
		return Contact{}, fmt.Errorf("pairing: cannot exchange contacts: %w", cmp.Or(context.Cause(ctx), err))
	}
	_ = ch.Close() // it waits for our message to arrive, and the peer reports it if that fails
	return peer, nil
}

func exchangeContacts(ctx context.Context, ch *channel.Channel, own Contact) (Contact, error) {
	message := own.encode()
	if _, err := decodeContact(message); err != nil {
		return Contact{}, fmt.Errorf("our own is invalid, so get it from OwnContact: %w", err)
	}
	if err := ch.Send(ctx, message); err != nil {
		return Contact{}, err
	}
	message, err := ch.Receive(ctx)
	if err != nil {
		return Contact{}, err
	}
	peer, err := decodeContact(message)
	switch {
	case err != nil:
		return Contact{}, fmt.Errorf("the peer's is invalid: %w", err)
	case peer.Pairing.Key != ch.Peer():
		return Contact{}, errors.New("the peer has sent a pairing string with another key than its own")
	}
	if err := ch.CloseWrite(); err != nil {
		return Contact{}, err
	}
	switch _, err := ch.Receive(ctx); {
	case err == nil:
		return Contact{}, errors.New("the peer has sent more than one message")
	case !errors.Is(err, io.EOF):
		return Contact{}, err
	}
	return peer, nil
}

func (c Contact) encode() []byte {
	text := c.Pairing.String()
	return append(binary.BigEndian.AppendUint16([]byte{version}, uint16(len(text))), text+c.Name...)
}

func decodeContact(b []byte) (Contact, error) {
	if len(b) < 3 || b[0] != version {
		return Contact{}, errors.New("unknown format")
	}
	end := 3 + int(binary.BigEndian.Uint16(b[1:]))
	if end > len(b) {
		return Contact{}, errors.New("the message is truncated")
	}
	pairing, err := crypto.ParsePairing(string(b[3:end]))
	if err != nil {
		return Contact{}, fmt.Errorf("the Pairing needs a key and the host of a relay: %w", err)
	}
	if name := b[end:]; len(name) > maxName || !utf8.Valid(name) {
		return Contact{}, fmt.Errorf("the name must be at most %d bytes of UTF-8", maxName)
	}
	return Contact{Pairing: pairing, Name: string(b[end:])}, nil
}
