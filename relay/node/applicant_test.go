package node

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// A rawApplicant sends any frame, unlike a Client.
type rawApplicant struct {
	t    *testing.T
	conn *brepclient.Client
	sent int
}

func (h *home) rawApplicant(link *client.Link) *rawApplicant { return h.rawSession(link.Pass()) }

func (h *home) rawSession(pass string) *rawApplicant {
	conn, err := h.node.Dialer("brep")(h.t.Context())
	require.NoError(h.t, err)
	c, err := brepclient.Connect(h.t.Context(), conn, &brepclient.ClientOptions{Identity: testenv.Identity(h.t), Token: pass})
	require.NoError(h.t, err)
	h.t.Cleanup(func() { _ = c.Close() })
	return &rawApplicant{t: h.t, conn: c}
}

// try sends a frame, and returns the code of the refusal, or zero.
func (a *rawApplicant) try(f frame.Brep) frame.Code {
	a.sent++
	f.ID = [16]byte{1, byte(a.sent), byte(a.sent >> 8)}
	require.NoError(a.t, a.conn.Send(a.t.Context(), &f))
	answer, err := a.conn.Receive()
	for err == nil && (answer.Type == frame.TypePing || answer.Type == frame.TypeReceipt && f.Type != frame.TypeSealed) {
		answer, err = a.conn.Receive()
	}
	require.NoError(a.t, err)
	switch answer.Type {
	case frame.TypeError:
		refusal, err := frame.DecodeError(answer.Flags, answer.Payload)
		require.NoError(a.t, err)
		return refusal.Code
	case frame.TypeResponse:
		response, err := frame.DecodeResponse(answer.Payload)
		require.NoError(a.t, err)
		return response.Code
	}
	return 0
}

// letterTo returns a SEALED frame of a size, as far as the relay can tell.
func letterTo(to crypto.PublicKey, keyID byte, size int, flags uint8) frame.Brep {
	payload := make([]byte, size)
	copy(payload, to[:])
	payload[32], payload[33] = 1, keyID
	return frame.Brep{Type: frame.TypeSealed, Flags: flags | frame.FlagReceipt, Payload: payload}
}

// literalVerbs returns the verbs that the dialect's table of requests spells out.
func literalVerbs(t *testing.T) (verbs []string) {
	file, err := parser.ParseFile(token.NewFileSet(), "../dialect/brep/handler.go", nil, 0)
	require.NoError(t, err)
	for n := range ast.Preorder(file) {
		clause, _ := n.(*ast.CaseClause)
		if clause == nil {
			continue
		}
		for _, e := range clause.List {
			if literal, ok := e.(*ast.BasicLit); ok {
				verb, _ := strconv.Unquote(literal.Value)
				verbs = append(verbs, verb)
			}
		}
	}
	require.Contains(t, verbs, "subscribe")
	return verbs
}

func TestAPassAllowsOnlyAskingToJoin(t *testing.T) {
	verbs := append(literalVerbs(t), logs.GetLastingVerb, logs.GroupsVerb, logs.LeaveVerb, logs.RoomVerb, pushwire.PutVerb,
		recordwire.ListVerb, recordwire.PutVerb, passwire.PutVerb, passwire.AddGuestVerb, passwire.PutDeviceVerb)
	inHome(t, func(t *testing.T, h *home) {
		link, maker := h.link(h.group, client.LinkOptions{}), h.ann.Key()
		require.NoError(t, h.ann.Close())
		a := h.rawApplicant(link)

		for _, verb := range verbs {
			code := a.try(frame.Brep{Type: frame.TypeRequest, Payload: fmt.Appendf(nil, `{"t":%q,"key":"%v","req":1}`, verb, maker)})
			if !slices.Contains([]string{"capabilities", "put_card", "attach"}, verb) {
				assert.Equal(t, frame.CodeDenied, code, verb)
			}
		}
		silent := []frame.Type{frame.TypePing, frame.TypePong, frame.TypeAck, frame.TypeSkip, frame.TypeNodeInfo, frame.TypeLifetime}
		for kind := range frame.Type(0x50) {
			if !slices.Contains(silent, kind) && kind != frame.TypeRequest && kind != frame.TypeSealed && kind != 0 {
				assert.Equal(t, frame.CodeDenied, a.try(frame.Brep{Type: kind, Payload: maker[:]}), "type %#x", kind)
			}
		}
		for name, f := range map[string]frame.Brep{
			"to another key": letterTo(testenv.Identity(t).Public(), 0, 400, 0),
			"to a card":      letterTo(maker, 1, 400, 0),
			"too long":       letterTo(maker, 0, 1025, 0),
			"ephemeral":      letterTo(maker, 0, 400, frame.FlagEphemeral),
		} {
			assert.Equal(t, frame.CodeDenied, a.try(f), name)
		}

		require.NoError(t, a.conn.Send(t.Context(), &frame.Brep{Type: frame.TypeLifetime, Payload: []byte{1}}))
		for range 5 {
			assert.Zero(t, a.try(letterTo(maker, 0, 400, 0)))
		}
		assert.Equal(t, frame.CodeQuota, a.try(letterTo(maker, 0, 400, 0)))
	})
}

func TestTheLongestNameFitsIntoARequest(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link := h.link(h.group, client.LinkOptions{})
		join, err := h.mustConnect(testenv.Identity(t), link.Pass()).JoinGroup(t.Context(), link, string(slices.Repeat([]byte("n"), 255)))
		require.NoError(t, err)
		_, err = join.Wait(testContext(t))
		require.NoError(t, err)
	})
}

// A tokenConn is a connection that has come with a token.
type tokenConn struct {
	transport.Conn
	token string
}

func (c tokenConn) Value(key any) any {
	if key == transport.TokenKey {
		return c.token
	}
	return c.Conn.Value(key)
}

// tryV1 answers the relay's challenge as a client of MERK-BREP does, and returns what comes next.
func tryV1(t *testing.T, n *Node, id *crypto.Identity, token string) error {
	near, far := pipe.New()
	defer near.Close(transport.CloseNormal, "")
	go func() { _ = n.Server().ServeConn(t.Context(), tokenConn{far, token}, n.dialects["brep"]) }()
	_, msg, err := near.Read()
	require.NoError(t, err)
	challenge, err := frame.DecodeBrep(msg)
	require.NoError(t, err)
	answer := frame.Brep{Type: frame.TypeHandshake, Sender: id.Public(), Signature: id.Sign(challenge.Payload), Payload: challenge.Payload}
	_, err = near.Write(transport.Binary, [][]byte{answer.Append(nil)})
	require.NoError(t, err)
	_, _, err = near.Read()
	return err
}

func TestHandshakeV1AdmitsNeitherAPassNorAGuest(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		link, guest := h.link(h.group, client.LinkOptions{Uses: 2}), testenv.Identity(t)
		h.joinAs(guest, link)
		// Otherwise the relay would refuse the guest's key merely because it has used v2.
		require.NoError(t, forgetV2(&Config{ForgetV2: []crypto.PublicKey{guest.Public()}}, h.node.Server().State))

		require.NoError(t, tryV1(t, h.node, testenv.Identity(t), annsToken))
		assert.ErrorContains(t, tryV1(t, h.node, guest, ""), "this relay is private")
		assert.ErrorContains(t, tryV1(t, h.node, testenv.Identity(t), link.Pass()), "only with handshake v2")
	})
}
