package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// A yearRig has a relay that keeps letters for a century, and a device of their recipient, which has published a card.
type yearRig struct {
	*rig
	device func(*Config)
}

var yearsRecipient = testenv.NumberedIdentity(2)

// write stores a letter from a sender that then ends.
func (r yearRig) write(text string) {
	sender := r.client(testenv.NumberedIdentity(1), nil)
	require.Equal(r.t, Stored, send(r.t, sender, yearsRecipient, text).Status)
	require.NoError(r.t, sender.Close())
}

// read logs a device in, and checks that it is handed exactly these letters.
func (r yearRig) read(device func(*Config), texts ...string) {
	r.t.Helper()
	c := r.client(yearsRecipient, device)
	for _, text := range texts {
		require.Equal(r.t, text, next(r.t, c).Text())
	}
	none(r.t, c)
	require.NoError(r.t, c.Close())
}

// stay logs the device in for long enough to erase keys, and handles no letter.
func (r yearRig) stay() {
	c := r.client(yearsRecipient, r.device)
	time.Sleep(time.Minute)
	require.NoError(r.t, c.Close())
}

func withStore(shared bool) func(*Config) {
	store := inbox.NewMemoryState(nil)
	return func(c *Config) { c.Store, c.SharedIdentity = store, shared }
}

func TestLetterThatHasWaitedForAYearOpensAndIsHandledOnce(t *testing.T) {
	const year = 365 * day
	run := func(name string, device func(*Config), test func(*testing.T, yearRig)) {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, plain *rig) {
				r := yearRig{plain, device}
				r.dialect.Durable, r.state = true, inbox.NewMemoryState(nil)
				r.limit(relay.DialectLimits{})
				r.visit(yearsRecipient, device)
				test(t, r)
				require.Zero(t, r.inboxLen(yearsRecipient))
				r.read(device)
			})
		})
	}
	waits := func(_ *testing.T, r yearRig) {
		r.write("hello")
		r.skip(year)
		r.read(r.device, "hello")
	}
	run("random keys", withStore(false), waits)
	run("derived keys", nil, waits)
	run("second device", withStore(true), func(_ *testing.T, r yearRig) {
		r.write("hello")
		r.skip(year)
		r.read(withStore(true), "hello")
	})
	run("lost ACK", withStore(false), func(t *testing.T, r yearRig) {
		r.write("hello")
		dial, lose := r.losing(frame.TypeAck)
		lose.Store(true)
		r.read(func(c *Config) { r.device(c); c.Dial = dial }, "hello")
		r.skip(year)
		require.Equal(t, 1, r.inboxLen(yearsRecipient))
		r.read(r.device)
	})
	run("sealed to the previous card", withStore(false), func(t *testing.T, r yearRig) {
		r.skip(cardRenew)
		sender := r.client(testenv.NumberedIdentity(1), nil)
		send(t, sender, yearsRecipient, "first")
		r.read(r.device, "first") // this also renews the card, which the sender does not notice yet
		send(t, sender, yearsRecipient, "second")
		require.NoError(t, sender.Close())
		r.skip(year)
		r.stay()
		cards := keys(t, storeOf(r.device), cardsBucket, yearsRecipient)
		require.Len(t, cards, 3)
		r.read(r.device, "second")
	})
	run("left unhandled after the return", withStore(false), func(t *testing.T, r yearRig) {
		r.write("hello")
		r.skip(year)
		for range 2 {
			r.stay()
			r.skip(20 * day)
		}
		r.read(r.device, "hello")
		r.read(r.device)
		require.Len(t, keys(t, storeOf(r.device), cardsBucket, yearsRecipient), 1, "then the old key is erased")
	})
}

func storeOf(device func(*Config)) inbox.State {
	var c Config
	device(&c)
	return c.Store
}

func TestShortVisitsEraseOldKeys(t *testing.T) {
	for _, becomesShared := range []bool{false, true} {
		bubble(t, func(t *testing.T, plain *rig) {
			r := yearRig{plain, withStore(false)}
			r.dialect.Durable, r.state = true, inbox.NewMemoryState(nil)
			r.visit(yearsRecipient, r.device)
			var record []byte
			for range 7 {
				c := r.client(yearsRecipient, allOf(r.device, func(c *Config) { c.SharedIdentity = becomesShared }))
				require.NoError(t, c.SyncInbox(t.Context()))
				record = formerRecord(t, c)
				require.NoError(t, c.Close())
				r.skip(50 * day)
			}
			cards := keys(t, storeOf(r.device), cardsBucket, yearsRecipient)
			if becomesShared {
				require.Empty(t, cards)
				require.Nil(t, record)
			} else {
				require.Len(t, cards, 3)
			}
		})
	}
}
