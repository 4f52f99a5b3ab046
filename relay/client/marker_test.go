package client

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire"
)

func TestOnlySealedIDsAreMarked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bob, carol := testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		seen := make(chan frame.Brep, 8)
		r := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			for f, err := c.read(); err == nil; f, err = c.read() {
				seen <- f
			}
		}}
		x25519, err := crypto.GenerateX25519()
		require.NoError(t, err)
		c, err := r.client(func(cfg *Config) {
			cfg.Contacts = func(k crypto.PublicKey) (crypto.X25519Key, bool) { return x25519.Public(), k == carol.Public() }
		})
		require.NoError(t, err)
		send(t, c, bob, "sealed", NoWait())
		c.sender.sendNotice(senderOf(&frame.Brep{Sender: bob.Public()}), notice{id: [16]byte{1}})
		send(t, c, bob, "signed", NoWait(), Signed())
		send(t, c, bob, "clear", NoWait(), Clear())
		send(t, c, carol, "encrypted", NoWait())
		for _, want := range []frame.Type{frame.TypeSealed, frame.TypeSealed, frame.TypeSignedData, frame.TypeData, frame.TypeEncryptedData} {
			f := <-seen
			require.Equal(t, want, f.Type)
			assert.Equal(t, want == frame.TypeSealed, wire.IsMarkedSealed(f.ID), "type %v", want)
		}
	})
}

func TestNoReceiptForASubstitute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conns, over := make(chan *fakeConn), make(chan struct{})
		defer close(over)
		r := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			conns <- c
			<-over
		}}
		c, err := r.client(nil)
		require.NoError(t, err)
		conn, self := <-conns, testenv.NumberedIdentity(1).Public()
		for _, id := range [][16]byte{wire.MarkSealed([16]byte{1}), {2}} {
			conn.write(&frame.Brep{Type: frame.TypeData, Flags: frame.FlagReceipt, ID: id, Sender: testenv.NumberedIdentity(2).Public(), Payload: self[:]})
			next(t, c)
		}
		require.Equal(t, "1 2s ", conn.acks())
	})
}
