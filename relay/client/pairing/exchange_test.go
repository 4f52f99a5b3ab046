package pairing

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv/vectors"
)

type exchangeVector struct {
	Code, Purpose, Share, Answer, Confirm, ISK string

	InviterKey    string `json:"inviter_key"`
	JoinerKey     string `json:"joiner_key"`
	InviterScalar string `json:"inviter_scalar"`
	JoinerScalar  string `json:"joiner_scalar"`
	InviterHello  string `json:"inviter_hello"`
	JoinerHello   string `json:"joiner_hello"`
	DeviceWords   string `json:"device_words"`
}

// sides returns the inviter and the joiner of a vector, before their first message.
func (v exchangeVector) sides(t testing.TB) (a, b *exchange) {
	side := func(r role, own, peer, seed, hello string) *exchange {
		return &exchange{
			role: r, code: mustParse(t, v.Code), purpose: v.Purpose,
			own: crypto.PublicKey(vectors.Unhex(t, own)), peer: crypto.PublicKey(vectors.Unhex(t, peer)),
			seed: [scalarSeed]byte(vectors.Unhex(t, seed)), nonce: [nonceSize]byte(vectors.Unhex(t, hello)[2:]),
		}
	}
	return side(inviter, v.InviterKey, v.JoinerKey, v.InviterScalar, v.InviterHello),
		side(joiner, v.JoinerKey, v.InviterKey, v.JoinerScalar, v.JoinerHello)
}

func newSides(t testing.TB) (a, b *exchange) {
	return vectors.Cases[exchangeVector](t, "exchanges.json")[0].sides(t)
}

// play passes each message through edit, and returns the first error.
func play(a, b *exchange, edit func(i int, message []byte) []byte) error {
	if _, err := b.receive(edit(0, a.hello())); err != nil {
		return err
	}
	message := b.hello()
	for i, to := range []*exchange{a, b, a, b} {
		var err error
		if message, err = to.receive(edit(1+i, slices.Clone(message))); err != nil {
			return err
		}
	}
	return nil
}

func unchanged(_ int, message []byte) []byte { return message }

func TestExchangeVectors(t *testing.T) {
	for _, v := range vectors.Cases[exchangeVector](t, "exchanges.json") {
		a, b := v.sides(t)
		want := []string{v.InviterHello, v.JoinerHello, v.Share, v.Answer, v.Confirm}
		require.NoError(t, play(a, b, func(i int, message []byte) []byte {
			assert.Equal(t, vectors.Unhex(t, want[i]), message, "message %d", i)
			assert.Equal(t, i >= 2, a.attempted, "the inviter before message %d", i)
			assert.Equal(t, i >= 3, b.attempted, "the joiner before message %d", i)
			return message
		}))
		for _, e := range []*exchange{a, b} {
			assert.Equal(t, confirmed, e.state)
			assert.Equal(t, vectors.Unhex(t, v.ISK), e.key)
			assert.Equal(t, v.DeviceWords, e.words())
		}
	}
}

func TestExchangeBindsCodeAndKeys(t *testing.T) {
	for name, change := range map[string]func(*exchange){
		"first word":  func(e *exchange) { e.code.words[0] = "zoo" },
		"second word": func(e *exchange) { e.code.words[1] = "zoo" },
		"word order":  func(e *exchange) { slices.Reverse(e.code.words[:]) },
		"number":      func(e *exchange) { e.code.number++ },
		"own key":     func(e *exchange) { e.own[0]++ },
		"peer's key":  func(e *exchange) { e.peer[0]++ },
		"key order":   func(e *exchange) { e.own, e.peer = e.peer, e.own },
	} {
		a, b := newSides(t)
		change(b)
		assert.ErrorIs(t, play(a, b, unchanged), ErrWrongCode, name)
		assert.Equal(t, failed, a.state, name)
		assert.NotEqual(t, confirmed, b.state, name)
	}
}

func TestChangedMessagesFail(t *testing.T) {
	for target, size := range []int{helloHeader + len("contact"), helloHeader + len("contact"), shareSize, shareSize + tagSize, tagSize} {
		for at := range size + 2 {
			a, b := newSides(t)
			require.Error(t, play(a, b, func(i int, message []byte) []byte {
				switch {
				case i != target:
				case at == size:
					return message[:size-1]
				case at == size+1:
					return append(message, 0)
				default:
					message[at] ^= 1
				}
				return message
			}), "message %d, byte %d", target, at)
			require.NotEqual(t, confirmed, b.state)
		}
	}
}

// With the identity as its share, a peer would know the key without the code.
func TestInvalidSharesAreRefused(t *testing.T) {
	for _, share := range [][]byte{make([]byte, shareSize), bytes.Repeat([]byte{0xff}, shareSize)} {
		a, b := newSides(t)
		require.ErrorIs(t, play(a, b, func(i int, message []byte) []byte {
			if i == 2 {
				return share
			}
			return message
		}), ErrWrongCode)
		assert.False(t, b.attempted)
		_, err := a.receive(slices.Concat(share, new(exchange).tag(joiner)))
		assert.ErrorIs(t, err, ErrWrongCode)
	}
}

func TestFailureIsFinal(t *testing.T) {
	a, b := newSides(t)
	require.ErrorIs(t, play(a, b, func(i int, message []byte) []byte {
		if i == 3 {
			_, _ = a.receive(nil)
		}
		return message
	}), ErrWrongCode)
}

func FuzzExchange(f *testing.F) {
	v := vectors.Cases[exchangeVector](f, "exchanges.json")[0]
	for i, message := range []string{v.InviterHello, v.JoinerHello, v.Share, v.Answer, v.Confirm} {
		f.Add(uint8(i), vectors.Unhex(f, message))
	}
	f.Fuzz(func(t *testing.T, target uint8, replacement []byte) {
		a, b := v.sides(t)
		changed := false
		err := play(a, b, func(i int, message []byte) []byte {
			if i != int(target%5) {
				return message
			}
			changed = !bytes.Equal(message, replacement)
			return replacement
		})
		require.Equal(t, changed, err != nil)
	})
}

func FuzzContact(f *testing.F) {
	a, _ := newSides(f)
	f.Add(Contact{Pairing: crypto.Pairing{Key: a.own, Host: "relay.example.org", Card: 7}, Name: "Ann"}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := decodeContact(b); err == nil {
			require.Equal(t, b, c.encode())
		}
	})
}
