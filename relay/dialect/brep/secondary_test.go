package brep

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

// An optionConn sets login options in the handshake.
type optionConn struct {
	transport.Conn
	options uint8
}

func (c optionConn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	if typeOf(msgs[0]) == frame.TypeHandshake {
		msgs[0][frame.BrepFlagsOffset] = c.options
	}
	return c.Conn.Write(k, msgs)
}

func (r *rig) loginWith(id *crypto.Identity, options uint8) *peer {
	c, err := brepclient.Connect(r.t.Context(), optionConn{r.dial(), options}, &brepclient.ClientOptions{Identity: id})
	require.NoError(r.t, err)
	synctest.Wait()
	return &peer{Client: c, t: r.t, id: id}
}

func TestSecondaryGetsOnlyItsOwn(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), r.login(testenv.NumberedIdentity(2), formExtended)
		aliceKey, bobKey := alice.Public(), bob.id.Public()
		primary, secondary := r.login(alice, formExtended), r.loginWith(alice, frame.FlagLoginSecondary)
		sealed := func(id, flags byte) {
			bob.send(withID(bob.frame(frame.TypeSealed, aliceKey[:], make([]byte, sealedMinSize)), id, flags))
		}
		sealed(1, 0) // not copied: the secondary session has not written to bob
		require.EqualValues(t, 1, primary.next().ID[0])

		secondary.send(withID(secondary.frame(frame.TypeData, bobKey[:]), 2, frame.FlagReceipt))
		require.Equal(t, frame.TypeReceipt, secondary.next().Type)
		got := bob.next()
		bob.Ack(&got)
		require.Equal(t, frame.TypeReceipt, secondary.next().Type)

		sealed(3, frame.FlagsReply)
		sealed(4, 0)
		require.EqualValues(t, 3, secondary.next().ID[0])
		require.EqualValues(t, frame.FlagEphemeral, secondary.next().Flags, "a copy")
		got = primary.next()
		require.EqualValues(t, 4, got.ID[0], "neither the receipts nor the reply")
		require.Zero(t, got.Flags)
	})
}

func TestYieldingSessionGetsCopiesOfAnswers(t *testing.T) {
	test := func(t *testing.T, a, b *rig) {
		alice, bob := testenv.NumberedIdentity(1), b.login(testenv.NumberedIdentity(2), formExtended)
		aliceKey, bobKey := alice.Public(), bob.id.Public()
		follower := a.loginWith(alice, frame.FlagLoginSecondary|frame.FlagLoginStandby|frame.FlagLoginYielding)
		require.Equal(t, frame.TypeResponse, follower.next().Type, "its role")
		follower.send(follower.frame(frame.TypeData, bobKey[:]))
		bob.next()

		toCard := frame.Sealed{Recipient: aliceKey, Suite: 2, KeyID: [8]byte{1}, Sealed: make([]byte, 64)}
		bob.send(withID(bob.frame(frame.TypeSealed, toCard.Append(nil)), 1, 0))
		require.EqualValues(t, frame.FlagEphemeral, follower.next().Flags)
		require.EqualValues(t, 1, a.login(alice, formExtended).next().ID[0], "the original")
	}
	t.Run("one relay", func(t *testing.T) {
		bubble(t, func(r *rig) { r.server.Inbox = inbox.NewMemory(nil) }, func(t *testing.T, r *rig) { test(t, r, r) })
	})
	t.Run("cluster", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := clustertest.New()
			a, _ := spiedRig(t, db)
			b, _ := spiedRig(t, db)
			test(t, a, b)
		})
	})
}

func TestLargeFramesAreAnnounced(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		a, b := r.login(testenv.NumberedIdentity(1), formExtended), r.loginWith(testenv.NumberedIdentity(2), frame.FlagLoginIncoming)
		a.data(b.id, "small")
		a.data(b.id, string(make([]byte, 64<<10)))
		require.Equal(t, "small", b.text())
		announcement := b.next()
		require.Equal(t, frame.TypeIncoming, announcement.Type)
		large := b.next()
		require.EqualValues(t, large.Size(), binary.BigEndian.Uint32(announcement.Payload))
	})
}

func TestOnlyAResealedMessageReplaces(t *testing.T) {
	alice, bob, state := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), inbox.NewMemoryState(nil)
	sealToNewCard := func() []byte {
		keys, err := crypto.GenerateCardKeys()
		require.NoError(t, err)
		card, err := crypto.NewCard(bob, 1, time.Now(), time.Now().Add(time.Hour), keys)
		require.NoError(t, err)
		key := bob.Public()
		require.NoError(t, state.Put(t.Context(), cardsBucket, string(key[:]), append(encodeTime(card.NotAfter()), card.Bytes()...)))
		f := frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagStore, Sender: alice.Public(), ID: [16]byte{1}}
		f.Payload, f.Signature, err = crypto.Seal(alice, card.SealKey(crypto.SuiteXWing), f.ID, crypto.Content{})
		require.NoError(t, err)
		return f.Append(nil)
	}
	old, current, c := sealToNewCard(), sealToNewCard(), new(common)
	require.True(t, c.Replaces(t.Context(), state, current, old))
	require.False(t, c.Replaces(t.Context(), state, old, current), "a replay")
	require.False(t, c.Replaces(t.Context(), state, current, current), "a duplicate")
	withoutCard := frame.Brep{Type: frame.TypeSealed, Sender: alice.Public(), ID: [16]byte{1}}
	derived, err := bob.Public().SealKey()
	require.NoError(t, err)
	withoutCard.Payload, withoutCard.Signature, err = crypto.Seal(alice, derived, withoutCard.ID, crypto.Content{})
	require.NoError(t, err)
	require.False(t, c.Replaces(t.Context(), state, current, withoutCard.Append(nil)), "one that the identity opens")
	current[len(current)-1]++
	require.False(t, c.Replaces(t.Context(), state, current, old), "a forgery")
}

func TestWhichKeyIDSupersedes(t *testing.T) {
	keys, err := crypto.GenerateCardKeys()
	require.NoError(t, err)
	card, err := crypto.NewCard(testenv.NumberedIdentity(2), 1, time.Now(), time.Now().Add(time.Hour), keys)
	require.NoError(t, err)
	plain, letterKey, earlier := card.KeyID(), card.LetterKeyID(), crypto.KeyID{1}
	require.True(t, supersedes(plain, earlier, card))
	require.True(t, supersedes(letterKey, earlier, card))
	require.False(t, supersedes(letterKey, plain, card))
	require.False(t, supersedes(earlier, letterKey, card))
	require.False(t, supersedes(plain, letterKey, card))
}
