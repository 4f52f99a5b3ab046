package protocol

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGoneIsBoundToItsQuery(t *testing.T) {
	ask := func(id byte) *Query {
		return NewQuery(alice.Public(), [16]byte{1}, bob.Public(), "chess", [16]byte{id})
	}
	q := ask(1)
	age, ok := q.Gone(AnswerQuery(bob, [16]byte{2}, alice.Public(), "chess", q.Payload(), time.Minute))
	require.True(t, ok)
	require.Equal(t, time.Minute, age)

	for name, gone := range map[string][]byte{
		"an earlier query": AnswerQuery(bob, [16]byte{2}, alice.Public(), "chess", ask(1).Payload(), 0),
		"another channel":  AnswerQuery(bob, [16]byte{2}, alice.Public(), "chess", ask(2).Payload(), 0),
		"another service":  AnswerQuery(bob, [16]byte{2}, alice.Public(), "poker", q.Payload(), 0),
		"another dialer":   AnswerQuery(bob, [16]byte{2}, bob.Public(), "chess", q.Payload(), 0),
		"another signer":   AnswerQuery(alice, [16]byte{2}, alice.Public(), "chess", q.Payload(), 0),
	} {
		_, ok := q.Gone(gone)
		require.False(t, ok, name)
	}
}
