package invite

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
)

func refusalOf(j *Join) Letter {
	return Letter{Kind: Refusal, Owner: j.Link.Owner, Group: j.Link.Group, Nonce: j.Nonce, Reason: Declined}
}

func TestOnlyTheMakersRefusalCounts(t *testing.T) {
	j := &Join{Link: Link{Maker: crypto.PublicKey{1}}, Nonce: Nonce{2}}
	record := AddRefusal(nil, crypto.PublicKey{9}, refusalOf(j))
	record = AddRefusal(record, j.Link.Maker, refusalOf(&Join{Link: j.Link}))
	require.Zero(t, j.RefusalIn(record))
	record = AddRefusal(record, j.Link.Maker, refusalOf(j))
	require.Equal(t, Declined, j.RefusalIn(record))
	record = AddRefusal(record, j.Link.Maker, refusalOf(&Join{Link: j.Link}))
	require.Equal(t, Declined, j.RefusalIn(record), "the refusal of another device's request does not replace it")
	require.Len(t, record, 1+3*refusalSize)
}

func TestTheFirstRefusalCounts(t *testing.T) {
	j := &Join{Link: Link{Maker: crypto.PublicKey{1}}, Nonce: Nonce{2}}
	record := AddRefusal(nil, j.Link.Maker, refusalOf(j))
	later := refusalOf(j)
	later.Reason = Revoked
	require.Equal(t, Declined, j.RefusalIn(AddRefusal(record, j.Link.Maker, later)))
}

func FuzzRefusals(f *testing.F) {
	j := &Join{Link: Link{Maker: crypto.PublicKey{1}}, Nonce: Nonce{2}}
	var full []byte
	for i := range maxRefusals {
		full = AddRefusal(full, crypto.PublicKey{2, byte(i)}, refusalOf(j))
	}
	f.Add(full)
	revoked := refusalOf(j)
	revoked.Reason = Revoked
	f.Add(AddRefusal(nil, j.Link.Maker, revoked))
	f.Fuzz(func(t *testing.T, record []byte) {
		wasRefused := j.RefusalIn(record) != 0
		record = AddRefusal(record, j.Link.Maker, refusalOf(j))
		if wasRefused { // the first refusal counts, and may have another reason
			require.NotZero(t, j.RefusalIn(record))
		} else {
			require.Equal(t, Declined, j.RefusalIn(record))
		}
		require.LessOrEqual(t, len(record), 1+maxRefusals*refusalSize)
	})
}
