//go:build long || medium

package letters

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
)

// A transmission is the writing of a letter to a connection. The rules for durable letters depend on what was on its way.
type transmission struct {
	conn           *tap
	sent, answered moment
	refused        bool // refused is set if the first receipt after the transmission was a refusal.
	stored         bool // stored is set if any later receipt has accepted the letter.
}

// A tap records the transmissions on a client's connection, and their first receipts.
type tap struct {
	transport.Conn
	history *history
}

func (h *history) tapped(dial transport.Dialer) transport.Dialer {
	return func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return &tap{conn, h}, nil
	}
}

func (c *tap) Write(kind transport.Kind, messages [][]byte) (int, error) {
	h := c.history
	h.mu.Lock()
	for _, message := range messages {
		f, err := frame.DecodeBrep(message)
		if err == nil && (f.Type == frame.TypeSealed || f.Type == frame.TypeSignedData) {
			h.transmissions[f.ID] = append(h.transmissions[f.ID], &transmission{conn: c, sent: h.now()})
			h.checkNonce(&f)
		}
	}
	h.mu.Unlock()
	return c.Conn.Write(kind, messages)
}

// checkNonce fails the test if two frames have one encapsulation and nonce, but different ciphertexts. It requires mu.
func (h *history) checkNonce(f *frame.Brep) {
	sealed, err := frame.DecodeSealed(f.Payload)
	if f.Type != frame.TypeSealed || err != nil || crypto.Suite(sealed.Suite) != crypto.SuiteXWing {
		return
	}
	const size = 1120 + 12 // without a letter key, the encapsulation alone is unique
	key, ciphertext := string(sealed.Sealed[:size]), string(sealed.Sealed[size:])
	if earlier, ok := h.ciphertexts[key]; ok && earlier != ciphertext {
		h.test.Errorf("the letter %x repeats a key and a nonce", f.ID[:4])
	}
	h.ciphertexts[key] = ciphertext
}

func (c *tap) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	if f, malformed := frame.DecodeBrep(message); malformed == nil && f.Type == frame.TypeReceipt {
		if r, malformed := frame.DecodeReceipt(f.Payload); malformed == nil {
			c.answer(&r)
		}
	}
	return kind, message, err
}

func (c *tap) answer(r *frame.Receipt) {
	h := c.history
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range h.transmissions[r.ID] {
		if t.conn == c && t.answered.number == 0 {
			t.answered = h.now()
			t.refused = r.Status == frame.ReceiptRefused
		}
		if t.conn == c && r.Status != frame.ReceiptRefused { // The first receipt may have answered another copy.
			t.stored = true
		}
	}
}

// wasStored requires mu.
func (h *history) wasStored(j *job) bool {
	return slices.ContainsFunc(h.transmissions[j.id], func(t *transmission) bool { return t.stored })
}

// wasOnItsWay reports whether a later job was sent with success before the client could know that the relay had refused j.
// It requires mu.
func (h *history) wasOnItsWay(later, j *job) bool {
	return slices.ContainsFunc(h.transmissions[later.id], func(second *transmission) bool {
		return !second.refused && slices.ContainsFunc(h.transmissions[j.id], func(first *transmission) bool {
			wasUnanswered := first.answered.number == 0 || first.refused && !second.sent.time.After(first.answered.time)
			return first.conn == second.conn && first.sent.before(second.sent) && wasUnanswered
		})
	})
}
