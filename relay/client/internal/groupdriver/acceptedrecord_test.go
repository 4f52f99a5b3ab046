package groupdriver

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
)

func nameNumber(n int) Name { return Name{ID: crypto.GroupID{byte(n >> 8), byte(n)}} }

// The SDK's tests have the same bytes.
func TestAcceptedRecordFormat(t *testing.T) {
	r := acceptedRecord{nameNumber(1): {groups.Membership{Since: 300, Admins: 2, Ended: 1, EndedAdmins: 0}, "té", 3, 4}}
	require.Equal(t, "01"+strings.Repeat("00", 33)+"01"+strings.Repeat("00", 14)+"ac020201000304"+"0374c3a9", hex.EncodeToString(r.encode()))
	_, err := decodeAccepted([]byte{2})
	require.ErrorContains(t, err, "newer version")
}

func TestAcceptedRecordsMerge(t *testing.T) {
	phone := acceptedRecord{
		nameNumber(1): {groups.Membership{Since: 1, Ended: 5}, "old", 1, 3},
		nameNumber(2): {Membership: groups.Membership{Since: 1}},
	}
	laptop := acceptedRecord{nameNumber(1): {groups.Membership{Since: 1}, "new", 2, 2}}
	want := acceptedRecord{nameNumber(1): {groups.Membership{Since: 1, Ended: 5}, "new", 2, 3}, nameNumber(2): phone[nameNumber(2)]}
	for _, pair := range [][2]acceptedRecord{{phone, laptop}, {laptop, phone}} {
		merged, err := mergeAccepted(pair[0].encode(), pair[1].encode())
		require.NoError(t, err)
		require.Equal(t, want.encode(), merged)
	}
}

func TestFullAcceptedRecordKeepsAliases(t *testing.T) {
	r := acceptedRecord{
		nameNumber(0):    {Membership: groups.Membership{Since: 1}, alias: "team", aliasSerial: 1},
		nameNumber(5000): {Membership: groups.Membership{Ended: 9}},
	}
	for n := 1; n < 1000; n++ {
		r[nameNumber(n)] = acceptedGroup{Membership: groups.Membership{Since: 1_800_000_000}}
	}
	encoded := r.encode()
	require.LessOrEqual(t, len(encoded), records.MaxData)
	kept, err := decodeAccepted(encoded)
	require.NoError(t, err)
	require.Greater(t, len(kept), 670)
	require.Contains(t, kept, nameNumber(0))
	require.NotContains(t, kept, nameNumber(5000))
}

func FuzzAcceptedRecord(f *testing.F) {
	f.Add(acceptedRecord{nameNumber(1): {groups.Membership{Since: 300, Ended: 1}, "team", 3, 1}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeAccepted(b)
		if err != nil || len(b) > records.MaxData { // no record is larger, and encode would drop entries
			return
		}
		again, err := decodeAccepted(r.encode())
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}
