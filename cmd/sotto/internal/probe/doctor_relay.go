package probe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// This file checks the relay's login, delivery and handling of malformed data.

// logIn connects a Client with the given identity.
func (d *doctor) logIn(ctx context.Context, id *crypto.Identity) (*Client, error) {
	dial, err := d.Dialer()
	if err != nil {
		return nil, err
	}
	expect, err := handshake.Expect(d.RelayKey, handshake.NewFileTrust(d.KnownRelays), d.Address)
	if err != nil {
		return nil, err
	}
	return Login(transport.WithToken(ctx, d.Token), dial, id, expect)
}

func (d *doctor) checkLogin(ctx context.Context) (status, text, advice string) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return statusFail, err.Error(), "this machine has no randomness"
	}
	start := time.Now()
	d.sender, err = d.logIn(ctx, id)
	var mismatch *handshake.KeyMismatchError
	switch problem, remedy := d.TemporaryRefusal(err); {
	case problem != "":
		return statusFail, "the relay " + problem, remedy
	case err == nil:
		return statusOK, fmt.Sprintf("handshake v2 with a fresh key, in %v", since(start)), ""
	case errors.As(err, &mismatch) && d.RelayKey != nil:
		return statusFail, fmt.Sprintf("the relay has the key %v", mismatch.Got), "correct --relay-key, or this is another relay, or somebody is in between"
	case errors.As(err, &mismatch):
		return statusFail, fmt.Sprintf("the relay has the key %v, and had %v before", mismatch.Got, mismatch.Want),
			"ask its operator, who may have to restore the file identity from a backup; " +
				"if the new one is right, delete its line in " + d.KnownRelays
	case errors.Is(err, handshake.ErrLegacyRelay):
		return statusFail, "the relay speaks the old handshake only", "update it: with that one it proves nothing to its clients"
	case errors.Is(err, protocol.ErrOlder):
		return statusFail, "the relay is too old for this program", "upgrade the relay"
	case errors.Is(err, protocol.ErrNewer):
		return statusFail, "this program is too old for the relay", "upgrade this program"
	case errors.Is(err, netconn.ErrNoChallenge):
		return statusFail, err.Error(), netconn.NoChallengeRemedy(d.URL.Scheme)
	case isUnavailable(err):
		return statusFail, err.Error(), "with 502 or 504, a proxy cannot reach the relay; with 503, the relay is overloaded or shutting down, or has banned or limited this address"
	case d.IsWeb() && d.dropsUpgrade(ctx):
		return statusFail, "the WebSocket request reached the relay as plain HTTP", upgradeAdvice
	case errors.As(err, new(*httpconn.RedirectError)):
		return statusFail, err.Error(), redirectAdvice
	}
	return statusFail, err.Error(), "is it a relay that speaks brep there, and may strangers log in?"
}

func (d *doctor) checkKey(context.Context) (status, text, advice string) {
	r := d.sender.relay()
	text = fmt.Sprintf("%v (%s)", r.Key, r.Key.Fingerprint())
	switch {
	case d.RelayKey != nil:
		return statusOK, text + " is that of --relay-key", ""
	case !r.FirstContact:
		return statusOK, text + " is the one seen before", ""
	}
	return statusWarn, text + " is new here", "compare it with what its operator says, and give it to clients as --relay-key"
}

func (d *doctor) checkLive(ctx context.Context) (status, text, advice string) {
	const tries = 5
	var took []time.Duration
	for range tries {
		elapsed, err := d.sender.roundTrip(ctx)
		if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Reason == reason.RecipientDenied {
			d.cannotSend = true
			return statusWarn, "the token permits only listed recipients, so messages are not checked", "no harm if that is intended"
		}
		if err != nil {
			return statusFail, "a message to oneself: " + err.Error(), "see the relay's log; does a policy forbid it?"
		}
		took = append(took, elapsed)
	}
	slices.Sort(took)
	return statusOK, fmt.Sprintf("a message to oneself takes %v (median of %d)", took[tries/2].Round(10*time.Microsecond), tries), ""
}

// checkInbox sends a message to a recipient who logs in only afterwards.
func (d *doctor) checkInbox(ctx context.Context) (status, text, advice string) {
	const body = "for later"
	fail := func(what string, err error) (string, string, string) {
		return statusFail, what + ": " + err.Error(), "see the relay's log"
	}
	recipient, err := crypto.GenerateIdentity()
	if err != nil {
		return fail("an identity", err)
	}
	id, err := d.sender.Send(ctx, recipient.Public(), body)
	if err != nil {
		return fail("sending to somebody who is away", err)
	}
	receipt, err := d.sender.Receipt(ctx, id)
	switch {
	case err != nil:
		return fail("the receipt for a message to somebody who is away", err)
	case receipt.Status == frame.ReceiptRefused && receipt.Code == frame.CodeStorageFull:
		return statusFail, "the store is full, so new letters are refused", storeRemedy
	case receipt.Status == frame.ReceiptRefused:
		return statusWarn, "the relay keeps nothing for those who are away: " + receipt.Reason, "give it an inbox, unless that is meant"
	}
	if d.recipient, err = d.logIn(ctx, recipient); err != nil {
		return fail("a second login", err)
	}
	got, err := d.recipient.open(ctx, d.sender.id.Public(), id)
	if err == nil && got != body {
		err = errors.New("it came back changed")
	}
	if err != nil {
		return fail("a message that waited", err)
	}
	if d.sender.relay().Features&handshake.FeatureDurable == 0 {
		return statusOK, "a message waited for its recipient (in memory: a restart loses it)", ""
	}
	return statusOK, "a message waited for its recipient", ""
}

// checkClose sends a malformed frame, and expects the relay to close the connection.
func (d *doctor) checkClose(ctx context.Context) (status, text, advice string) {
	const advise = "what stands between does not pass closes on, or it is no sotto relay"
	dial, err := d.Dialer()
	if err != nil {
		return statusFail, err.Error(), ""
	}
	c, err := dial(ctx)
	if err != nil {
		return statusFail, err.Error(), "a third connection was refused: see the relay's limits"
	}
	defer c.Close(transport.CloseNormal, "")
	defer context.AfterFunc(ctx, func() { _ = c.Close(transport.CloseNormal, "") })()
	malformed := bytes.Repeat([]byte{0xff}, frame.BrepHeaderSize) // the relay would take zeros for json, and warn
	if _, err := c.Write(transport.Binary, [][]byte{malformed}); err != nil {
		return statusWarn, err.Error(), advise
	}
	for err == nil {
		_, _, err = c.Read()
	}
	var closed *transport.CloseError
	switch {
	case ctx.Err() != nil:
		return statusWarn, "malformed data is not answered", advise
	case d.IsWeb() && (!errors.As(err, &closed) || closed.Code != transport.CloseProtocol):
		return statusWarn, "malformed data is not answered with close code 1002: " + err.Error(), advise
	}
	return statusOK, "malformed data ends the connection", ""
}

// isUnavailable reports whether a WebSocket request has got status 502, 503 or 504.
func isUnavailable(err error) bool {
	status, _ := errors.AsType[netconn.StatusError](err)
	return http.StatusBadGateway <= status && status <= http.StatusGatewayTimeout
}
