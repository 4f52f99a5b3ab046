package client

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
)

// contactsOf returns a Config.Contacts that knows one identity.
func contactsOf(id *crypto.Identity) func(crypto.PublicKey) (crypto.X25519Key, bool) {
	return func(k crypto.PublicKey) (crypto.X25519Key, bool) { return id.X25519().Public(), k == id.Public() }
}

func TestUnsealedLettersWaitForAClientThatAdmitsThem(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a, state := r.client(alice, nil), inbox.NewMemoryState(nil)
		var log bytes.Buffer
		var dropped []error
		b := r.client(bob, func(c *Config) {
			c.AcceptUnsealed = false
			c.AllowLegacy = true // which has no effect in a v2 session
			c.Store = state
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			c.Trace = &Trace{Dropped: func(_ crypto.PublicKey, why error) { dropped = append(dropped, why) }}
		})
		send(t, a, bob, "ephemeral", Signed(), Ephemeral())
		for range 300 { // more than the relay's window
			send(t, a, bob, "clear", Clear())
		}
		send(t, a, bob, "sealed")
		require.Equal(t, "sealed", next(t, b).Text())
		none(t, b)
		require.NoError(t, b.Close())
		require.Len(t, dropped, 301)
		require.ErrorIs(t, dropped[0], ErrNotSealed)
		require.ErrorContains(t, dropped[0], "Config.AcceptUnsealed")
		require.Equal(t, 1, strings.Count(log.String(), "Config.AcceptUnsealed"))
		require.Equal(t, 300, r.inboxLen(bob))

		groupsOnly := r.client(bob, func(c *Config) {
			c.AcceptUnsealed = false
			c.GroupsOnly = true
		})
		none(t, groupsOnly)
		require.Zero(t, groupsOnly.Stats().Dropped, "they are not its business")
		require.NoError(t, groupsOnly.Close())

		b = r.client(bob, func(c *Config) { c.Store = state })
		for range 300 {
			require.Equal(t, "clear", next(t, b).Text())
		}
		none(t, b)
	})
}

func TestContactsAdmitOnlyWhatTheContactHasSigned(t *testing.T) {
	alice, bob := testenv.NumberedIdentity(2), testenv.NumberedIdentity(1)
	to, text := bob.Public(), crypto.Content{Type: crypto.Text, Data: []byte("x")}
	oldLayout := func(content []byte) frame.Brep {
		signature := alice.Sign(content)
		return frame.Brep{Type: frame.TypeSignedData, Payload: slices.Concat(to[:], signature[:], content)}
	}
	signed, encrypted := frame.Brep{Type: frame.TypeSignedData}, frame.Brep{Type: frame.TypeEncryptedData}
	var err error
	signed.Payload, signed.Signature, err = crypto.SignContent(alice, to, text)
	require.NoError(t, err)
	encrypted.Payload, encrypted.Signature, err = crypto.SealEncrypted(alice, to, bob.X25519().Public(), text)
	require.NoError(t, err)
	forged := signed
	forged.Signature[0] ^= 1

	for name, c := range map[string]struct {
		frame            frame.Brep
		admitted, forged bool
	}{
		"clear":      {frame: frame.Brep{Type: frame.TypeData, Payload: append(to[:], 'x')}},
		"unsigned":   {frame: oldLayout(make([]byte, 32))},
		"old layout": {frame: oldLayout([]byte("hello")), admitted: true},
		"signed":     {frame: signed, admitted: true},
		"encrypted":  {frame: encrypted, admitted: true},
		"forged":     {frame: forged, forged: true},
	} {
		for _, contact := range []*crypto.Identity{alice, testenv.NumberedIdentity(3)} {
			bubble(t, func(t *testing.T, r *rig) {
				p := r.v1Peer(bytes.Repeat([]byte{2}, 32))
				f := c.frame
				f.Sender = alice.Public()
				p.write(&f)
				synctest.Wait()
				require.Equal(t, 1, r.inboxLen(bob), name)
				b := r.client(bob, func(c *Config) {
					c.AcceptUnsealed = false
					c.Contacts = contactsOf(contact)
				})
				admitted := c.admitted && contact == alice
				if admitted {
					require.Equal(t, alice.Public(), next(t, b).From, name)
				}
				none(t, b)
				require.Equal(t, admitted || c.forged, r.inboxLen(bob) == 0, name)
			})
		}
	}
}

func TestRelayMakesUpAFrameWithAlicesKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alice, bob := testenv.NumberedIdentity(2), testenv.NumberedIdentity(1).Public()
		sealed := frame.Brep{Sender: alice.Public(), ID: wire.MarkSealed(randomID())}
		require.NoError(t, (&e2ee.Sealer{Identity: alice}).SealToIdentity(&sealed, bob, Text("real").Content))
		relay := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			c.write(&frame.Brep{Type: frame.TypeData, Sender: sealed.Sender, ID: sealed.ID, Payload: append(bob[:], "made up"...)})
			c.write(&sealed)
			c.hold()
		}}
		b, err := relay.client(func(c *Config) { c.AcceptUnsealed = false })
		require.NoError(t, err)
		require.Equal(t, "real", next(t, b).Text(), "its ID was not taken by the forgery")
		none(t, b)
		require.Equal(t, Stats{Letters: 1, Dropped: 1}, b.Stats())
	})
}

func TestSealedOnlyExcludesAcceptUnsealed(t *testing.T) {
	_, err := New(t.Context(), &Config{
		Identity: testenv.NumberedIdentity(1), Dial: new(rig).dial, SealedOnly: true, AcceptUnsealed: true,
	})
	require.ErrorContains(t, err, "Config.SealedOnly or Config.AcceptUnsealed")
}

func TestSealedLetterToLegacyRecipientIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		require.NoError(t, r.v1Peer(bytes.Repeat([]byte{2}, 32)).Close(0, ""))
		synctest.Wait()
		a := r.client(testenv.NumberedIdentity(1), nil)
		for _, options := range [][]SendOption{nil, {NoWait()}} {
			_, err := a.Send(t.Context(), bob.Public(), Text("x"), options...)
			require.ErrorIs(t, err, ErrLegacyRecipient)
		}
		_, err := a.SendBatch(t.Context(), []Outgoing{{To: bob.Public(), Content: Text("x")}})
		require.ErrorIs(t, err, ErrLegacyRecipient)
		err = a.SendFile(t.Context(), bob.Public(), FileSource{Name: "x", Size: 1, Content: strings.NewReader("x")})
		require.ErrorIs(t, err, ErrLegacyRecipient)
		require.Zero(t, r.inboxLen(bob))

		paired := r.client(testenv.NumberedIdentity(3), nil)
		require.NoError(t, paired.Pair(t.Context(), crypto.Pairing{Key: bob.Public(), Card: 1}))
		_, err = paired.Send(t.Context(), bob.Public(), Text("x"))
		require.ErrorIs(t, err, ErrCardWithheld, "a relay must not talk the user out of sealing")

		b := r.client(bob, nil)
		send(t, a, bob, "now with sotto")
		require.Equal(t, crypto.SuiteXWing, next(t, b).Suite)
	})
}
