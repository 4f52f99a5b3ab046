package account

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// rejectedRemedy says what to do about an error that wraps transport.ErrRejected.
func (r *Remote) rejectedRemedy(err error) string {
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return "if the relay has a self-signed or private certificate, name it or its authority's with --ca FILE"
	}
	if errors.As(err, new(x509.HostnameError)) {
		return "in " + r.Source + ", use a host name that the relay's certificate lists"
	}
	if errors.As(err, new(*httpconn.RedirectError)) {
		return "if that is the relay's address, use it in place of the one from " + r.Source
	}
	if errors.Is(err, netconn.ErrScheme) {
		return "correct " + r.Source
	}
	return "check the scheme and path in " + r.Source + ", and any proxy, --token, --header or --ca; run sotto doctor URL for details"
}

// A refusedLogin explains why a private relay has not let the account in.
type refusedLogin struct {
	error
	original error // not wrapped, so that it is not explained again
}

func (e refusedLogin) Unwrap() error { return e.error }

// IsRefusedLogin reports whether an error from Explain means that a private relay has not let the account in.
func IsRefusedLogin(err error) bool { return errors.As(err, new(refusedLogin)) }

// IsRefusedInvitation reports whether an error from Explain means that a relay that knows of passes has refused one.
func IsRefusedInvitation(err error) bool {
	refused, ok := errors.AsType[refusedLogin](err)
	return ok && errors.Is(refused.original, cause.ErrInvitation)
}

// An expiredCard explains client.ErrCardExpired.
type expiredCard struct{ who string }

func (e expiredCard) Unwrap() error { return client.ErrCardExpired }

func (e expiredCard) Error() string {
	return fmt.Sprintf("nothing was sent: %s has probably been away for over 44 days, and their card (published encryption keys) "+
		"has expired. Send it again when they have been online, or now with --forget-card. That costs forward secrecy and "+
		"post-quantum protection until they return: whoever records such a message and later gets their identity can read it",
		e.who)
}

// ErrHasPool explains why a receiver that is not a worker is refused.
var ErrHasPool = errors.New("this identity's mail goes to a pool of workers; " +
	"join them with sotto recv --pool --exec PROGRAM, or stop them first")

// Explain says what err means for the user, and what to do.
func (a *Account) Explain(ctx context.Context, err error) error {
	var (
		mismatch *handshake.KeyMismatchError
		refused  *client.RefusedError
		relayErr *brepconn.RelayError
		card     *client.CardError
		clock    *client.ClockError
		gone     *connError
		network  *net.OpError
	)
	switch cause := context.Cause(ctx); {
	case errors.As(cause, &gone):
		err = gone.err
	case errors.Is(cause, context.DeadlineExceeded) && errors.Is(err, context.Canceled):
		err = cause
	case cause == context.Canceled && errors.Is(err, cause) && errors.Is(err, context.DeadlineExceeded): // only an attempt has timed out
		err = cause
	}
	if errors.Is(err, cause.ErrHasPool) {
		return ErrHasPool
	}
	if refusal := a.ExplainRefusal(err, a.keyRemedy()); refusal != nil {
		return refusedLogin{a.withIdentityRemedy(refusal), err}
	}
	status := a.Status()
	switch lost := status.Lost; {
	case errors.As(err, &mismatch):
		return a.explainMismatch(mismatch)
	case errors.Is(err, handshake.ErrLegacyRelay):
		return fmt.Errorf("%s offers only the old handshake, which does not prove the relay's identity; use another relay, or ask its operator to upgrade", a.Address)
	case errors.Is(err, protocol.ErrOlder):
		return fmt.Errorf("the relay at %s is too old for this program; upgrade the relay", a.Address)
	case errors.Is(err, protocol.ErrNewer):
		return fmt.Errorf("this program is too old for the relay at %s; upgrade this program", a.Address)
	case errors.Is(err, cause.ErrNoPools):
		return fmt.Errorf("the relay at %s has no pools; ask its operator to give it an inbox", a.Address)
	case errors.As(err, new(*handshake.Error)):
		return fmt.Errorf("cannot log in at %s: %w; check that the URL is that of a relay's brep dialect, usually at /brep", a.Address, err)
	case errors.Is(err, transport.ErrRejected):
		return fmt.Errorf("cannot reach the relay at %s: %w; %s", a.Address, err, a.rejectedRemedy(err))
	case errors.Is(err, transport.ErrInvalidAddress):
		return fmt.Errorf("%w; correct %s", err, a.Source)
	case errors.Is(err, client.ErrLegacyRecipient) && a.Addressee.Key != (crypto.PublicKey{}):
		return fmt.Errorf("nothing was sent: the relay reports that %s uses a MERK-BREP client, which cannot read sealed messages; "+
			"add --x25519 KEY with the recipient's X25519 encryption key, or --signed to send without encryption", a.Addressee.Short())
	case errors.Is(err, client.ErrCardExpired) && errors.As(err, &card):
		return expiredCard{a.Who(card.Contact)}
	case errors.As(err, &clock):
		return fmt.Errorf("a card (published encryption keys) is outside its validity period: %w", clock)
	case errors.Is(err, client.ErrCardTime):
		return errors.New("nothing was sent: the recipient's card is outside its validity period; check the system clock here and at the recipient, who renews the card by running sotto recv")
	case errors.As(err, &card):
		return fmt.Errorf("nothing was sent to %s: the relay at %s returned no valid card (published encryption keys), which could be an attempt to weaken the encryption: %w. If the recipient confirms that their keys were reset, send to their plain address with --forget-card", a.Who(card.Contact), a.Address, card.Err)
	case errors.As(err, &refused):
		return fmt.Errorf("the relay at %s has refused it: %s", a.Address, strings.TrimPrefix(refused.Error(), "client: refused: "))
	case errors.As(err, &relayErr) && relayErr.Code == frame.CodeReplaced:
		return errors.New("another program has logged in with this identity and receives its mail from now on; run only one sotto recv at a time")
	case errors.As(err, &relayErr):
		return fmt.Errorf("the relay at %s ended the connection: %w", a.Address, relayErr)
	case errors.Is(err, context.DeadlineExceeded) && status.Logins == 0:
		return a.explainLoginTimeout(err, lost)
	case errors.Is(err, netconn.ErrNoChallenge) && status.Logins == 0:
		return fmt.Errorf("cannot log in at %s: %w; %s", a.Address, err, netconn.NoChallengeRemedy(a.URL.Scheme))
	case errors.Is(err, context.DeadlineExceeded) && a.Receiver != nil && lost != nil:
		return fmt.Errorf("no connection to %s within --timeout: %w; mail may still be waiting, so run sotto recv again", a.Address, lost)
	case errors.Is(err, context.DeadlineExceeded) && a.Receiver != nil:
		return fmt.Errorf("no answer from %s within --timeout; mail may still be waiting, so run sotto recv again", a.Address)
	case errors.Is(err, context.DeadlineExceeded) && lost != nil:
		return fmt.Errorf("no connection to %s within --timeout: %w; anything sent may still have arrived; %s",
			a.Address, lost, a.timeoutRemedy())
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no answer from %s within --timeout; anything sent may still have arrived; %s", a.Address, a.timeoutRemedy())
	case errors.Is(err, context.Canceled):
		return console.ErrInterrupted
	case errors.As(err, &network) && a.usesProxy():
		return fmt.Errorf("cannot reach the relay at %s: %w", a.Address, err) // err names the proxy.
	case errors.As(err, &network):
		return fmt.Errorf("cannot reach the relay at %s: %w; %s", a.Address, network.Err, a.unreachableRemedy())
	case gone != nil:
		return fmt.Errorf("cannot reach the relay at %s: %w; %s", a.Address, err, a.unreachableRemedy())
	}
	return err
}

func (a *Account) timeoutRemedy() string {
	if a.KeySource == KeyOfGroup || a.KeySource == KeyInLink { // sotto doctor alone would check the user's own relay
		return "check the relay with sotto doctor " + console.ShellWord(a.Address) + ", or raise --timeout"
	}
	return "check the relay with sotto doctor, or raise --timeout"
}

func (a *Account) unreachableRemedy() string {
	return cmp.Or(a.IfUnreachable, "is it running, and is "+a.Source+" right?")
}

// whyDisconnected describes the end of a connection, or of an attempt that will be repeated.
func (a *Account) whyDisconnected(err error) string {
	closed, _ := errors.AsType[*brepconn.RelayError](err)
	network, _ := errors.AsType[*net.OpError](err)
	switch {
	case closed != nil && closed.Code == frame.CodeGoingAway && closed.Reason == "":
		return "the relay has closed it, probably to shut down or restart"
	case errors.Is(err, transport.ErrRejected):
		return fmt.Sprintf("%v; %s", err, a.rejectedRemedy(err))
	case errors.Is(err, netconn.ErrNoChallenge) && a.Status().Logins == 0:
		return fmt.Sprintf("%v; %s", err, netconn.NoChallengeRemedy(a.URL.Scheme))
	case network != nil && !a.usesProxy():
		return network.Err.Error()
	}
	return strings.TrimPrefix(err.Error(), "brep: ")
}

// KeyInLink is the KeySource of a key from the link to a stored file, which the user cannot replace.
const KeyInLink = "the link"

// KeyOfGroup is the KeySource of the key that a group's relay had when the user joined.
const KeyOfGroup = "the group's record"

// explainMismatch says why a relay may have another key than expected, and where to replace the old one.
func (a *Account) explainMismatch(m *handshake.KeyMismatchError) error {
	const causes = "it has lost its data or was restarted with --memory, or is another relay, " +
		"or the connection is being intercepted. If its operator confirms the new key"
	problem, to := fmt.Sprintf("the relay at %s has the key %v", a.Address, m.Got), a.Addressee
	switch {
	case a.KeySource == KeyInLink:
		return fmt.Errorf("%s, not the one in the link: it is another relay, or has lost its data or was restarted with --memory, "+
			"or the connection is being intercepted; check any --relay, or ask for a new link", problem)
	case a.KeySource == KeyOfGroup:
		return fmt.Errorf("%s, but the group's relay had %v: %s, the owner and then the members must run sotto group move GROUP %s",
			problem, m.Want, causes, console.ShellWord(a.Address))
	case to.Name != "" && to.Pairing != nil && to.Pairing.Relay == m.Want && a.KeySource == "":
		remedy := fmt.Sprintf("run sotto pair again, or sotto contact add %s with their new pairing string (sotto id --pairing)", console.ShellWord(to.Name))
		file := a.KnownRelays
		if file == "" {
			file, _ = FindKnownRelays(a.Console, a.Address, a.IdentityFile) // an unreadable file only shortens the advice
		}
		switch known, _ := handshake.Expect(nil, handshake.NewFileTrust(file), a.Address); {
		case known != nil && *known == m.Got:
			return fmt.Errorf("%s, which you have accepted, but the contact %q still has its old key; %s", problem, to.Name, remedy)
		case known != nil:
			remedy = fmt.Sprintf("delete each line with the old key in %s, and then %s", file, remedy)
		}
		return fmt.Errorf("%s, but the contact %q has %v: %s, %s", problem, to.Name, m.Want, causes, remedy)
	case a.RelayKey != nil:
		return fmt.Errorf("%s, not the one in %s: %s, replace the old one there", problem, cmp.Or(a.KeySource, "--relay-key or the pairing string"), causes)
	}
	return fmt.Errorf("%s, but had %v before: %s, delete each line with the old key in %s, and pair again with any contacts at this relay", problem, m.Want, causes, a.KnownRelays)
}

// explainLoginTimeout explains a timeout before the first login, when no message can have been sent.
// lost is the error of the last attempt that ended, or nil.
func (a *Account) explainLoginTimeout(err, lost error) error {
	remedy := a.timeoutRemedy()
	switch {
	case errors.Is(err, netconn.ErrNoChallenge), errors.Is(lost, netconn.ErrNoChallenge), a.conns.isSilent():
		return fmt.Errorf("cannot log in at %s within --timeout: %w; %s", a.Address, netconn.ErrNoChallenge, netconn.NoChallengeRemedy(a.URL.Scheme))
	case a.IfUnreachable != "" && a.conns.isUnanswered():
		return fmt.Errorf("no answer from %s within --timeout; %s", a.Address, a.IfUnreachable)
	case lost != nil:
		return fmt.Errorf("no connection to %s within --timeout: %w; %s", a.Address, lost, remedy)
	}
	return fmt.Errorf("no answer from %s within --timeout; %s", a.Address, remedy)
}

// keyRemedy says how to get in at a relay that admits only listed keys.
func (a *Account) keyRemedy() string {
	if a.Key == (crypto.PublicKey{}) {
		return "ask the relay's operator to allow the key that sotto id shows, or give --identity the file of an allowed one"
	}
	return fmt.Sprintf("ask the relay's operator to allow your key, %v", a.Key)
}

// ExplainDelivery says why a direct message has failed. Other errors are returned unchanged.
func ExplainDelivery(err error) error {
	var code frame.Code
	var reason string
	if refused, ok := errors.AsType[*client.RefusedError](err); ok {
		code, reason = refused.Code, refused.Code.String()
		if refused.Reason != "" && refused.Reason != reason {
			reason += fmt.Sprintf(": %q", refused.Reason)
		}
	}
	switch {
	case errors.Is(err, client.ErrUnreadable):
		return errors.New("it could not be read, because the recipient lacks the key; send it again. " +
			"A recipient with several devices needs the same release of sotto on each, and must run sotto device shared on")
	case errors.Is(err, client.ErrDiscarded):
		return errors.New("it was discarded by the recipient, or given up by its workers, who can still revive it; " +
			"ask the recipient before you send it again")
	case code == frame.CodeQuota:
		return fmt.Errorf("the relay stores no more from you for this recipient (%s); "+
			"send it again when the recipient has run sotto recv, "+
			"or ask the relay's operator to raise brep-inbox-per-sender or brep-inbox-sender-bytes", reason)
	case code == frame.CodeInboxFull:
		return fmt.Errorf("the recipient's inbox is full (%s); send it again when the recipient has run sotto recv or sotto reserve for you, "+
			"or ask the relay's operator to raise brep-inbox-messages or brep-inbox-bytes", reason)
	case code == frame.CodeStorageFull:
		return fmt.Errorf("the relay has no storage left (%s); send it again later, "+
			"or ask the relay's operator to free disk space or raise store-bytes or store-messages", reason)
	case code == frame.CodeTooLarge:
		return fmt.Errorf("it is larger than the relay allows (%s); send less in one message", reason)
	case code == frame.CodeRateLimited:
		return fmt.Errorf("you are sending faster than the relay allows (%s); send it again later, or ask the relay's operator to raise brep-rate or brep-byte-rate", reason)
	case code == frame.CodeOverloaded:
		return fmt.Errorf("the relay is overloaded (%s); send it again later", reason)
	case code == frame.CodeDenied:
		return fmt.Errorf("the relay has refused it (%s): the recipient has blocked you, "+
			"or your token or the relay's policy forbids the message", reason)
	}
	return err
}
