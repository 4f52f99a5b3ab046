package e2ee

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

var exampleFormer = `[1,["0102030405060708","` + strings.Repeat("ab", 64) + `",1798675200000]]`

func TestOnlyTheLatestValidCardsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := testRing(t, testenv.NumberedIdentity(1), inbox.NewMemoryState(nil))
		sharedIDs := func() (ids int) {
			record, err := r.ShareFormer(nil)
			require.NoError(t, err)
			again, err := r.ShareFormer(record)
			require.NoError(t, err)
			require.Equal(t, record, again)
			keys, err := decodeFormer(record)
			require.NoError(t, err)
			return len(keys)
		}
		require.Equal(t, 2, sharedIDs())
		for range maxShared {
			require.NoError(t, r.renew(t.Context(), 0))
		}
		require.Equal(t, 2*maxShared, sharedIDs())
		time.Sleep(cardLife)
		require.Zero(t, sharedIDs())
	})
}

func TestDamagedFormerRecordIsRefusedWithoutQuotingIt(t *testing.T) {
	r := testRing(t, testenv.NumberedIdentity(1), nil)
	card, _ := r.Current()
	r.Published(card)
	require.NoError(t, r.AddFormer([]byte(exampleFormer)))
	for old, damaged := range map[string]string{"[1,": "[2,", "0102": "01", "abab\"": "abxx\"", ",1798675200000": "", "]]": ",1]]"} {
		record := []byte(strings.Replace(exampleFormer, old, damaged, 1))
		require.Equal(t, errFormerRecord, r.AddFormer(record), damaged)
		_, err := r.PruneFormer(record)
		require.Equal(t, errFormerRecord, err, damaged)
	}
}

func FuzzFormer(f *testing.F) {
	f.Add([]byte(exampleFormer))
	f.Add([]byte(`[1,null,[null,null,null]]`))
	f.Fuzz(func(t *testing.T, record []byte) {
		keys, err := decodeFormer(record)
		if err != nil {
			return
		}
		encoded, err := encodeFormer(keys)
		require.NoError(t, err)
		again, err := decodeFormer(encoded)
		require.NoError(t, err)
		require.Equal(t, keys, again)
	})
}
