package client

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/transport"
)

// A formerOutage has a relay whose records can fail, and a letter that waits for a key which only the phone has.
type formerOutage struct {
	*rig
	db    database
	phone func(*Config)
}

func withFormerOutage(t *testing.T, f func(t *testing.T, r *formerOutage)) {
	bubble(t, func(t *testing.T, plain *rig) {
		r := &formerOutage{rig: plain, phone: withStore(false)}
		r.dialect.Durable = true
		r.restartOnState(databaseState{inbox.NewMemoryState(nil), &r.db})
		r.visit(yearsRecipient, r.phone)
		r.write("to the former card")
		f(t, r)
	})
}

// write sends letters from a client that ends afterwards, and so cannot seal them again.
func (r *formerOutage) write(texts ...string) {
	bob := r.client(testenv.NumberedIdentity(3), nil)
	for _, text := range texts {
		send(r.t, bob, yearsRecipient, text)
	}
	require.NoError(r.t, bob.Close())
}

func TestNewSharesFormerCardsAfterAnOutage(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		r.db.failFor(20 * time.Second)
		require.NoError(t, r.client(yearsRecipient, allOf(r.phone, shared)).Close())
		time.Sleep(time.Minute)
		require.Equal(t, "to the former card", next(t, r.client(yearsRecipient, shared)).Text())
	})
}

func TestFormerCardsAreSharedInTheBackgroundAfterALongOutage(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		r.db.down.Store(true)
		phone := r.client(yearsRecipient, allOf(r.phone, shared))
		require.ErrorIs(t, phone.PublishCard(t.Context()), ErrTemporary)
		r.db.down.Store(false)
		time.Sleep(time.Hour)
		require.NoError(t, phone.Close())
		require.Equal(t, "to the former card", next(t, r.client(yearsRecipient, shared)).Text())
	})
}

func TestNewReturnsIfTheRelayNeverAnswersAboutRecords(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		dial := func(ctx context.Context) (transport.Conn, error) {
			conn, err := r.dial(ctx)
			return withoutVerb{conn, recordwire.ListVerb}, err
		}
		began := time.Now()
		phone := r.client(yearsRecipient, allOf(r.phone, shared, func(c *Config) { c.Dial = dial }))
		require.InDelta(t, sharingPatience, time.Since(began), float64(cards.Patience))
		require.Equal(t, "to the former card", next(t, phone).Text())
	})
}

func TestLetterForAFormerCardOutlastsAnOutage(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		r.visit(yearsRecipient, allOf(r.phone, shared))
		r.write("to the derived card")
		r.db.failFor(30 * time.Second)
		laptop := r.client(yearsRecipient, allOf(shared, func(c *Config) { c.DiscardUnreadable = true }))
		require.Equal(t, "to the former card", next(t, laptop).Text())
		require.Equal(t, "to the derived card", next(t, laptop).Text())
		require.Zero(t, laptop.Stats().Dropped)
	})
}

func TestLaterLettersPassIfTheOutageLasts(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		r.visit(yearsRecipient, allOf(r.phone, shared))
		r.write("to the derived card")
		r.db.down.Store(true)
		laptop := r.client(yearsRecipient, shared)
		require.Equal(t, "to the derived card", next(t, laptop).Text())
		require.EqualValues(t, 1, laptop.Stats().Unreadable)

		r.db.down.Store(false)
		require.Equal(t, "to the former card", next(t, laptop).Text())
	})
}

func TestRunningDeviceGetsLettersWhoseKeyIsSharedLater(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		disconnected := make(chan error, 10)
		laptop := r.client(yearsRecipient, allOf(shared, func(c *Config) {
			c.Trace = &Trace{Disconnected: func(err error, _ time.Duration) { disconnected <- err }}
		}))
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, laptop.Stats().Unreadable)

		r.visit(yearsRecipient, allOf(r.phone, shared))
		require.Equal(t, "to the former card", next(t, laptop).Text())
		time.Sleep(time.Hour)
		require.Len(t, disconnected, 1)
		require.Equal(t, cards.ErrKeyArrived, <-disconnected)
	})
}

func TestLaterLettersPassIfNoConnectionLastsUntilTheAnswer(t *testing.T) {
	withFormerOutage(t, func(t *testing.T, r *formerOutage) {
		r.visit(yearsRecipient, allOf(r.phone, shared))
		var texts []string
		for i := range 50 {
			texts = append(texts, strconv.Itoa(i))
		}
		r.write(texts...)
		dial := func(ctx context.Context) (transport.Conn, error) {
			conn, err := r.dial(ctx)
			return &cutConn{Conn: slowDownload{conn}, left: 30}, err
		}
		laptop := r.client(yearsRecipient, allOf(shared, func(c *Config) { c.Dial = dial }))
		require.Equal(t, "0", next(t, laptop).Text())
	})
}

// A withoutVerb connection loses the requests with a verb.
type withoutVerb struct {
	transport.Conn
	verb string
}

func (c withoutVerb) Write(k transport.Kind, msgs [][]byte) (int, error) {
	kept := slices.DeleteFunc(slices.Clone(msgs), func(m []byte) bool { return bytes.Contains(m, []byte(c.verb)) })
	n, err := c.Conn.Write(k, kept)
	return n + len(msgs) - len(kept), err
}
