package client

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

// TestLegacyRelay: what goes through a relay that speaks v1, and what does not.
func TestLegacyRelay(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob, carol := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		set := func(c *Config) {
			c.AllowLegacy = true
			c.AcceptUnsealed = false
			dial := c.Dial
			c.Dial = func(ctx context.Context) (transport.Conn, error) {
				conn, err := dial(ctx)
				return &keyless{Conn: conn}, err
			}
			c.Contacts = func(k crypto.PublicKey) (crypto.X25519Key, bool) {
				return bob.X25519().Public(), k == bob.Public()
			}
		}
		var relays []handshake.Relay
		a := r.client(alice, func(c *Config) {
			set(c)
			c.Trace = &Trace{Connected: func(r handshake.Relay) { relays = append(relays, r) }}
		})
		b := r.client(bob, set)
		require.Equal(t, []handshake.Relay{{Version: 1}}, relays)
		for _, o := range []struct {
			options []SendOption
			want    Protection
		}{{nil, ProtectionEncrypted}, {[]SendOption{Signed()}, ProtectionSigned}, {[]SendOption{Clear()}, ProtectionClear}} {
			require.Equal(t, Written, send(t, a, bob, "hello", o.options...).Status)
			l := next(t, b)
			require.Equal(t, "hello", l.Text())
			require.Equal(t, o.want, l.Protection)
			require.Zero(t, l.ID)
		}
		for _, o := range []struct {
			to      *crypto.Identity
			options []SendOption
		}{{carol, nil}, {bob, []SendOption{Ephemeral()}}} {
			_, err := a.Send(t.Context(), o.to.Public(), Text("x"), o.options...)
			require.ErrorIs(t, err, ErrLegacySession)
		}
	})
}

// A keyless conn hides the relay's key, as a legacy relay does.
type keyless struct {
	transport.Conn
	read bool
}

func (c *keyless) Read() (transport.Kind, []byte, error) {
	k, b, err := c.Conn.Read()
	if err == nil && !c.read {
		b = bytes.Clone(b)
		clear(b[24:56])
		c.read = true
	}
	return k, b, err
}

// A v1Peer speaks v1 only, and is nobody of this module's.
type v1Peer struct {
	*fakeConn
	key ed25519.PrivateKey
}

func (r *rig) v1Peer(seed []byte) *v1Peer {
	r.t.Helper()
	conn, err := r.dial(r.t.Context())
	require.NoError(r.t, err)
	p := &v1Peer{&fakeConn{&fakeRelay{t: r.t}, conn, 0}, ed25519.NewKeyFromSeed(seed)}
	challenge, err := p.read()
	require.NoError(r.t, err)
	p.write(&frame.Brep{
		Type: frame.TypeHandshake, Sender: p.public(),
		Signature: [64]byte(ed25519.Sign(p.key, challenge.Payload)), Payload: challenge.Payload,
	})
	_, err = p.read()
	require.NoError(r.t, err)
	return p
}

func (p *v1Peer) public() crypto.PublicKey {
	return crypto.PublicKey(p.key.Public().(ed25519.PublicKey))
}

// TestV1Peer: a peer that speaks v1 only, with frames that others made, both ways.
// The vectors are for recipients whose seeds are not known. In the older layouts
// no signature covers the recipient, so there another can be put.
func TestV1Peer(t *testing.T) {
	type vector struct {
		Seed        string `json:"sender_seed"`
		ContentType uint8  `json:"content_type"`
		Content     string
		Private     string `json:"recipient_x25519_private"`
		Encrypted   string `json:"frame_signed_without_target"`
		Signed      string `json:"embedded_signed_frame"`
	}
	var signed, encrypted []vector
	readVectors(t, "crypto/testdata/brep_signed.json", &signed)
	readVectors(t, "crypto/testdata/brep_encrypted.json", &encrypted)
	require.NotEmpty(t, signed)
	require.NotEmpty(t, encrypted)
	bubble(t, func(t *testing.T, r *rig) {
		self := testenv.NumberedIdentity(1)
		// receive returns the letter made of a vector's frame, once it is for self.
		receive := func(c *Client, p *v1Peer, v vector, encoded string) *Letter {
			f := unhex(t, encoded)
			key := self.Public()
			copy(f[frame.BrepHeaderSize:], key[:])
			p.writeBytes(f)
			l := next(t, c)
			require.Equal(t, p.public(), l.From)
			require.NotZero(t, l.ID, "the relay's")
			require.Equal(t, crypto.ContentType(v.ContentType), l.Type)
			data := l.Data
			if l.Type == crypto.File {
				data = append(append([]byte{byte(len(l.Name))}, l.Name...), data...)
			}
			require.Equal(t, v.Content, hex.EncodeToString(data))
			return l
		}
		for _, v := range signed {
			c := r.client(self, nil)
			p := r.v1Peer(unhex(t, v.Seed))
			l := receive(c, p, v, v.Signed)
			synctest.Wait() // until the relay has found the peer's inbox empty
			require.Equal(t, ProtectionLegacy, l.Protection)

			content := Content{Content: crypto.Content{Type: l.Type, Name: l.Name, Data: l.Data}}
			receipt, err := c.Send(t.Context(), l.From, content, Signed())
			require.NoError(t, err)
			require.Equal(t, Handed, receipt.Status)
			f, err := p.read()
			require.NoError(t, err)
			require.Zero(t, f.Flags)
			require.Zero(t, f.ID)
			require.Equal(t, unhex(t, v.Signed)[frame.BrepHeaderSize+96:], f.Payload[96:], "the content, byte for byte")
			require.True(t, ed25519.Verify(f.Sender[:], f.Payload, f.Signature[:]))
			require.True(t, ed25519.Verify(f.Sender[:], f.Payload[96:], f.Payload[32:96]))
			require.NoError(t, c.Close())
			_ = p.Close(0, "")
		}
		for _, v := range encrypted {
			private, err := crypto.NewX25519PrivateKey(unhex(t, v.Private))
			require.NoError(t, err)
			c := r.client(self.WithX25519(private), nil)
			p := r.v1Peer(unhex(t, v.Seed))
			require.Equal(t, ProtectionEncrypted, receive(c, p, v, v.Encrypted).Protection)
			require.NoError(t, c.Close())
			_ = p.Close(0, "")
		}
	})
}
