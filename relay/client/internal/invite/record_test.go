package invite

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

const recordSize = 40_000

var testNow = time.Unix(1_800_000_000, 0)

func testOffer(n int) *Offer {
	key := testenv.NumberedIdentity(1).Public()
	link := Link{
		Owner: key, Maker: key, Secret: Secret{byte(n >> 8), byte(n)},
		Expires: uint32(testNow.Unix()) + 1000 + uint32(n), Relay: "wss://relay.example", Name: "Team",
	}
	return NewOffer(Terms{Link: link, Page: DemoPage(link.Relay), Uses: MaxUses, Epoch: 3, Admins: 1})
}

func numberedKey(n int) crypto.PublicKey { return crypto.PublicKey{byte(n >> 8), byte(n)} }

func roundTrip(t *testing.T, offers []*Offer, now time.Time) []*Offer {
	t.Helper()
	b := EncodeRecord(offers, recordSize, now)
	require.LessOrEqual(t, len(b), recordSize)
	decoded, err := DecodeRecord(b)
	require.NoError(t, err)
	return decoded
}

func TestRecordCountsTheUsesThatItCannotList(t *testing.T) {
	o := testOffer(1)
	for i := range MaxUses - 1 {
		o.Put(numberedKey(i), Applicant{Name: strings.Repeat("n", MaxText), Counted: true, Asked: testNow})
	}
	for i := range maxUncounted {
		o.Put(numberedKey(MaxUses+i), Applicant{Name: strings.Repeat("n", 64), Waiting: true})
	}
	other := roundTrip(t, []*Offer{o}, testNow)[0]
	require.Equal(t, MaxUses-1, other.Used())
	require.Equal(t, maxUncounted, other.count(Applicant.isUncounted))
	other.Put(numberedKey(5000), Applicant{Counted: true})
	o.Merge(roundTrip(t, []*Offer{other}, testNow)[0])
	require.Equal(t, MaxUses, o.Used())
}

func TestNewLinksDisplaceOnlyClosedOnes(t *testing.T) {
	var offers []*Offer
	for n := range 300 {
		offers = append(offers, testOffer(n))
	}
	shared := roundTrip(t, offers, testNow)
	require.Equal(t, 191, len(shared))
	later := testOffer(1000)
	later.Expires += 3600
	roundTrip(t, append(shared, later), testNow)
	require.False(t, later.Shared)
	roundTrip(t, append(shared, later), testNow.Add(MaxDelay+time.Hour))
	require.True(t, later.Shared)
	require.Empty(t, roundTrip(t, offers, testNow.Add(grace+time.Hour)))
}

// divergedOffers returns what two devices have made of one link.
func divergedOffers() (a, b *Offer) {
	a = testOffer(1)
	for i := range 3 {
		a.Put(numberedKey(i), Applicant{Name: "Zoë", Nonce: Nonce{byte(i)}, Asked: testNow, Waiting: true})
	}
	b = a.Clone()
	a.Revoked = true
	a.Put(numberedKey(0), Applicant{Name: "Zoë", Asked: testNow, Declined: true})
	a.Put(numberedKey(1), Applicant{Name: "Zoë", Asked: testNow, Counted: true, Rested: testNow.Add(time.Hour)})
	b.Departures[3] = 5
	for _, name := range []string{"Bob", "Robert"} {
		b.Put(numberedKey(0), Applicant{Name: name, Asked: testNow, Waiting: true})
	}
	b.Put(numberedKey(3), Applicant{Asked: testNow.Add(time.Second), Counted: true})
	return a, b
}

// The SDK's tests read the same file.
func TestMergeOfDivergedRecords(t *testing.T) {
	encode := func(o *Offer, size int) string { return hex.EncodeToString(EncodeRecord([]*Offer{o}, size, testNow)) }
	a, b := divergedOffers()
	got := map[string]any{"now": float64(testNow.UnixMilli()), "a": encode(a, recordSize), "b": encode(b, recordSize)}
	merged := a.Clone()
	merged.Merge(b)
	b.Merge(a)
	require.Equal(t, encode(merged, recordSize), encode(b, recordSize))
	require.Equal(t, []any{true, 2, uint32(5)}, []any{merged.Revoked, merged.Used(), merged.LastEpoch()})
	require.Equal(t, Applicant{Name: "Robert", Asked: testNow, Declined: true, Revision: 3}, merged.Applicants[numberedKey(0)])
	got["merged"] = encode(merged, recordSize)
	got["mergedIn430Bytes"] = encode(merged, 430)

	file, err := os.ReadFile("testdata/record.json")
	require.NoError(t, err)
	var want map[string]any
	require.NoError(t, json.Unmarshal(file, &want))
	require.Equal(t, want, got)
}

func FuzzDecodeRecord(f *testing.F) {
	a, _ := divergedOffers()
	f.Add(EncodeRecord([]*Offer{a, testOffer(2)}, recordSize, testNow))
	f.Fuzz(func(t *testing.T, b []byte) {
		offers, err := DecodeRecord(b)
		if err == nil {
			once := roundTrip(t, MergeAll(nil, offers), testNow)
			require.Equal(t, once, roundTrip(t, once, testNow))
		}
	})
}
