package mail

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// SendOptions holds the arguments of sotto send.
type SendOptions struct {
	*account.Account
	To         crypto.PublicKey
	ToName     string          // empty unless the recipient was given by name
	Pairing    *crypto.Pairing // nil if the recipient was given as an address
	ViaMesh    bool            // the account's relay is not the one in Pairing
	ForgetCard bool
	Until      client.Status // zero for the first receipt
	Text       *string       // may be nil
	Stdin      bool          // read Text from standard input
	Files      []string
	Name       string              // replaces the name of the only file
	Protection []client.SendOption // client.Clear or client.Signed, or empty
	Unsealed   bool                // there is a Protection, or the recipient is in Contacts
	JSON       bool
	Timeout    time.Duration
}

// Send sends the text and the files, and prints a receipt for each.
func Send(ctx context.Context, o *SendOptions) error {
	if !o.Stdin && !slices.Contains(o.Files, "-") {
		defer o.Console.WarnOfUnreadInput("to send it as a file, add the argument -", o.Text == nil)
	}
	return (&sender{SendOptions: o}).run(ctx)
}

type sender struct {
	*SendOptions
	quota  int64 // bytes that the relay stores per sender and recipient; 0 if unknown
	limit  int   // bytes of one message
	warned bool  // that a message is not stored durably

	isUnknown atomic.Bool // the relay does not know the recipient, and the user has yet to be told
}

func (s *sender) run(interrupt context.Context) error {
	items, err := s.load(interrupt) // check everything before anything is sent
	defer removeSpools(items...)
	if err != nil {
		return err
	}
	return s.RunWithFallback(func(a *account.Account) error {
		s.Account = a
		a.OnSealed = s.warnIfUnknown
		return s.sendAll(interrupt, items)
	})
}

// sendAll logs in, and sends the items.
func (s *sender) sendAll(interrupt context.Context, items []item) error {
	return s.RunWithTimeout(interrupt, s.Timeout, true, func(ctx context.Context, c *client.Client) error {
		if err := s.prepare(ctx, c); err != nil {
			return s.Explain(ctx, err)
		}
		limits, err := account.RelayLimits(ctx, c) // only the relay has the recipient's current card
		if err == nil {
			err = s.CheckFallback(ctx, c)
		}
		if err == nil {
			s.checkKnown(ctx, c)
			err = ctx.Err()
		}
		switch {
		case err != nil && account.TimedOut(ctx) && s.StateDir != "":
			return s.queue(interrupt, c, items)
		case err != nil:
			return s.Explain(ctx, err)
		}
		s.quota, s.limit = limits.InboxSenderBytes, console.MaxMessage
		if s.Unsealed {
			s.limit = cmp.Or(limits.MessageBytes, console.MaxMessage)
		}
		return s.sendInOrder(ctx, c, items)
	})
}

// checkKnown helps to notice a mistyped address, for which the relay stores mail like for any other. The warning waits
// until a message has been sealed, since that fails with a better explanation for a contact whose card is gone.
func (s *sender) checkKnown(ctx context.Context, c *client.Client) {
	unknown, _ := c.IsUnknown(ctx, s.To)
	s.isUnknown.Store(unknown && s.To != s.Key && !s.ForgetCard)
	if s.Unsealed {
		s.warnIfUnknown(s.To)
	}
}

func (s *sender) warnIfUnknown(to crypto.PublicKey) {
	if to == s.To && s.isUnknown.Swap(false) {
		s.Console.Warnf("warning: the relay at %s has never seen %s, or not for over 44 days, so this may reach nobody; "+
			"unless the recipient has been away, check the address for typos, and that they use this relay",
			s.Address, account.Contact{Name: s.ToName, Key: s.To}.Full())
	}
}

// queue leaves the first item in the state because the relay is unreachable, and returns the
// error that says so.
func (s *sender) queue(ctx context.Context, c *client.Client, items []item) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // Send blocks if it needs a card or room
	defer cancel()
	content, err := items[0].content(console.MaxMessage)
	if err == nil {
		_, err = c.Send(ctx, s.To, content, append(s.Protection, client.NoWait())...)
	}
	unreachable := fmt.Sprintf("cannot reach the relay at %s within --timeout", s.Address)
	switch {
	case errors.Is(err, context.DeadlineExceeded) && !s.Unsealed && s.Suite() == 0: // it has not been sealed
		return fmt.Errorf("%s, and %s cannot be queued offline, "+
			"because only the relay has the card (published encryption keys) of %s; "+
			"nothing was sent, so try again later", unreachable, items[0].name, s.Who(s.To))
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, client.ErrTooLarge):
		return fmt.Errorf("%s, and %s cannot be queued offline; nothing was sent, so try again later", unreachable, items[0].name)
	case err != nil:
		return s.Explain(ctx, err)
	}
	return fmt.Errorf("%s, so %s was queued offline; %w%s", unreachable, items[0].name, &account.KeptError{Dir: s.StateDir}, rest(items[1:]))
}

// rest returns the end of an error message that names the unsent items, if there are any.
func rest(items []item) string {
	if len(items) == 0 {
		return ""
	}
	return fmt.Sprintf("; %s and any files after it were not sent", items[0].name)
}

// prepare tells the client what is known of the recipient.
func (s *sender) prepare(ctx context.Context, c *client.Client) error {
	if s.ForgetCard {
		if err := c.Forget(ctx, s.To); err != nil {
			return err
		}
	}
	if s.Pairing == nil || s.ForgetCard && s.ToName != "" { // a name has no form without its card
		return nil
	}
	if s.ViaMesh && s.Pairing.Card == 0 { // otherwise the missing card shows it
		s.Console.Warnf("the recipient is at %s; sending through %s works only if that is the same relay or linked with it, so otherwise leave out --relay and SOTTO_RELAY", s.Pairing.URL(), s.Address)
	}
	return c.Pair(ctx, *s.Pairing)
}

// postOrForget is like post. With --forget-card, if the recipient's card has expired, it forgets the card and tries
// again. The option thus also applies to the card in a pairing string.
func (s *sender) postOrForget(ctx context.Context, c *client.Client, it item) (client.Receipt, error) {
	receipt, err := s.post(ctx, c, it)
	if !s.ForgetCard || !errors.Is(err, client.ErrCardExpired) {
		return receipt, err
	}
	err = c.Forget(ctx, s.To)
	if err != nil {
		return client.Receipt{}, err
	}
	return s.post(ctx, c, it)
}

// post sends an item as one message, and waits for its receipt.
func (s *sender) post(ctx context.Context, c *client.Client, it item) (client.Receipt, error) {
	send := func(ctx context.Context) (client.Receipt, error) {
		content, err := it.content(s.limit)
		if err != nil {
			return client.Receipt{}, err
		}
		return c.Send(ctx, s.To, content, append(slices.Clip(s.Protection), client.Until(s.Until))...)
	}
	if s.Unsealed && it.isLarge() { // the state cannot keep it
		return send(ctx)
	}
	return s.SendOrKeep(ctx, c, send)
}

// conclude handles the result of post. It prints the receipt, sends a large file in parts, or explains the failure.
func (s *sender) conclude(ctx context.Context, c *client.Client, it item, receipt client.Receipt, err error) error {
	switch {
	case err == nil:
		return s.print(it, receipt)
	case errors.Is(err, client.ErrTooLarge) && it.kind == "file" && !s.Unsealed:
		return s.sendParts(ctx, c, it)
	case errors.Is(err, client.ErrTooLarge) && s.Unsealed:
		return s.tooLargeForRelay(ctx, c, it)
	case errors.Is(err, client.ErrTooLarge):
		return tooLarge(it.name)
	case errors.Is(err, client.ErrFileChanged):
		return s.explainParts(ctx, it, err)
	case errors.Is(err, crypto.ErrWeakKey) && len(s.Contacts) > 0:
		return errors.New("--x25519 is not a usable key; ask the recipient for their encryption key again")
	case errors.Is(err, client.ErrCardUnused):
		return errors.New("nothing was sent: the recipient can read sealed messages, which are safer; leave out --x25519")
	case s.ViaMesh && errors.Is(err, client.ErrCardExpired):
		return fmt.Errorf("%w. First make sure that the relay at %s is linked with %s, or leave out --relay and SOTTO_RELAY",
			s.Explain(ctx, err), s.Address, s.Pairing.URL())
	case s.ViaMesh && errors.Is(err, client.ErrCardWithheld):
		return fmt.Errorf("nothing was sent: the relay at %s cannot find the recipient's card (published encryption keys), "+
			"so it is probably not linked with %s; leave out --relay and SOTTO_RELAY to send there directly", s.Address, s.Pairing.URL())
	case errors.As(err, new(*account.KeptError)), errors.Is(err, account.ErrHeldUp):
		return err
	case s.Until > client.Handed && account.TimedOut(ctx):
		return fmt.Errorf("%s was not %v within --timeout; it may still arrive, so check with the recipient or raise --timeout", it.name, s.Until)
	}
	return fmt.Errorf("%s: %w", it.name, s.Explain(ctx, account.ExplainDelivery(err)))
}

// tooLargeForRelay is the error for an item that is not sealed, and so cannot be sent in parts.
func (s *sender) tooLargeForRelay(ctx context.Context, c *client.Client, it item) error {
	remedy := "split it, or ask the relay's operator to raise --limit brep-payload-bytes (--preset merk allows 101 MiB)"
	if legacy, _ := c.IsLegacy(ctx, s.To); !legacy {
		remedy += "; only if the recipient uses sotto, send it as a sealed file, which may have any size"
	}
	return fmt.Errorf("%s is too large: this relay accepts messages of up to %s, including name and signatures; %s", it.name, console.InUnits(int64(s.limit)), remedy)
}

// warnIfUnsafe says, once, that a message with this status can still be lost.
func (s *sender) warnIfUnsafe(status client.Status) {
	switch {
	case s.warned || status == client.Read || s.Until == client.Handed:
	case !s.Status().Durable:
		s.warned = true
		s.Console.Warnf("the relay holds mail only in memory, so a restart loses it; --until read waits for the recipient")
	case status < client.Stored:
		s.warned = true
		s.Console.Warnf("the relay passed the message on without storing it, and the recipient has not confirmed it")
	}
}

func (s *sender) print(it item, r client.Receipt) error {
	s.warnIfUnsafe(r.Status)
	if s.JSON {
		out := struct {
			To      string `json:"to"`
			ID      string `json:"id"`
			Status  string `json:"status"`
			Type    string `json:"type"`
			Name    string `json:"name,omitempty"`
			Suite   uint32 `json:"suite,omitempty"`
			Contact string `json:"contact,omitempty"`
			Bytes   *int64 `json:"bytes,omitempty"`
		}{s.To.String(), hex.EncodeToString(r.ID[:]), r.Status.String(), it.kind, "", s.Suite(), s.ToName, nil}
		if it.kind == "file" {
			out.Name = it.name
		}
		if it.isStream {
			out.Bytes = &it.size
		}
		return console.WriteJSON(s.Console.Stdout, out)
	}
	what := map[client.Status]string{
		client.Handed: "handed to a connection of",
		client.Stored: "stored for",
		client.Read:   "read by",
	}[r.Status]
	switch {
	case what == "":
		what = r.Status.String() + " for"
	case it.kind == "file" && r.Status == client.Read:
		what = "received by"
	}
	size := ""
	if it.isStream { // the only sign of a producer that has failed
		size = ", " + console.InUnits(it.size)
	}
	_, err := fmt.Fprintf(s.Console.Stdout, "%s: %s %s%s\n", console.Printable(it.name), what, account.Contact{Name: s.ToName, Key: s.To}.Label(), size)
	return err
}
