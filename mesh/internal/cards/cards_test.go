package cards

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

func newCard(t *testing.T, id *crypto.Identity, number uint64) []byte {
	keys, err := crypto.GenerateCardKeys()
	require.NoError(t, err)
	card, err := crypto.NewCard(id, number, time.Now().Add(-time.Minute), time.Now().Add(time.Hour), keys)
	require.NoError(t, err)
	return card.Bytes()
}

func receive(t *testing.T, x *Exchange, l *peering.Link, typ frame.Type, c linkframe.LinkCard) {
	f := frame.Brep{Type: typ, Payload: c.Append(nil)}
	require.NoError(t, x.NewReceiver(l, inbox.NewMemoryState(nil)).Handle(t.Context(), &f, time.Now()))
}

func TestFindReturnsTheNewestValidCard(t *testing.T) {
	n, bob := meshtest.NewNetwork(t), testenv.NumberedIdentity(1)
	x := New(n.Self, n.Exec, n, n, NewCopies())
	newest := newCard(t, bob, 3)
	answers := map[*peering.Link][]byte{
		n.AddLink(meshtest.Key(1)): newest,
		n.AddLink(meshtest.Key(2)): newCard(t, bob, 2),
		n.AddLink(meshtest.Key(3)): newCard(t, testenv.NumberedIdentity(2), 9),
	}
	silent := n.AddLink(meshtest.Key(4))
	var results [][]byte
	local := Verify(bob.Public(), n.Self, brepstore.CardRecord{Card: newCard(t, bob, 1)})
	n.Do(func() { x.Find(local, func(r brepstore.CardRecord) { results = append(results, r.Card) }, time.Now()) })
	for l, card := range answers {
		assert.Equal(t, []frame.Type{frame.TypeCardQuery}, n.SentTypes(l.Key))
		receive(t, x, l, frame.TypeCardAnswer, linkframe.LinkCard{Number: x.lastNumber, Client: bob.Public(), Card: card})
	}
	n.Exec.Drain()
	assert.Empty(t, results)
	n.Do(func() { x.Skip(silent.Key, time.Now()) })
	assert.Equal(t, [][]byte{newest}, results)
}

func TestOnlyItsSourceErasesACopy(t *testing.T) {
	n, bob := meshtest.NewNetwork(t), testenv.NumberedIdentity(1)
	x := New(n.Self, n.Exec, n, n, NewCopies())
	home, other, card := n.AddLink(meshtest.Key(1)), n.AddLink(meshtest.Key(2)), newCard(t, bob, 1)
	query := func(l *peering.Link, c linkframe.LinkCard) []byte {
		c.Client = bob.Public()
		receive(t, x, l, frame.TypeCardQuery, c)
		sent := n.Sent(l.Key)
		require.Len(t, sent, 1)
		answer, err := linkframe.DecodeLinkCard(sent[0].Payload)
		require.NoError(t, err)
		return answer.Card
	}
	assert.Empty(t, query(home, linkframe.LinkCard{Card: card}), "it has that card already")
	assert.Equal(t, card, query(other, linkframe.LinkCard{Erased: true}))
	assert.Empty(t, query(home, linkframe.LinkCard{Erased: true}))
	assert.Empty(t, query(other, linkframe.LinkCard{}))
}
