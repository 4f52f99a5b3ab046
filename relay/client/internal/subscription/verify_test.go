package subscription

import (
	"fmt"
	"math"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// TestVerifyAhead reads a backlog with forgeries and gaps, and overwrites what it is given.
func TestVerifyAhead(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	synctest.Test(t, func(t *testing.T) {
		f, author := newFeed(Key{Topic, "t"}, math.MaxInt, nil, new(counters)), testenv.NumberedIdentity(1)
		f.start(0)
		var want, got []string
		for i := range 100 {
			text := fmt.Sprint(i)
			b := frame.Brep{Type: frame.TypeMessage, Sender: author.Public()}
			b.Payload = (&frame.Publication{Name: []byte("t"), Content: []byte(text)}).Append(nil)
			b.Signature = crypto.SignFrame(author, uint8(frame.TypePublish), b.ID, b.Payload)
			if i%7 == 3 {
				b.ID[0], text = 1, "forged"
			}
			f.push(&b)
			if want = append(want, text); i%30 == 20 {
				f.gap()
				want = append(want, "") // a gap has no data
			}
		}
		synctest.Wait()
		require.NoError(t, f.queue[3].invalid, "nothing is verified before the consumer reads")
		for len(got) < len(want) {
			p, err := f.Next(t.Context(), func(crypto.PublicKey, error) { got = append(got, "forged") })
			require.NoError(t, err)
			if got = append(got, string(p.Data)); len(got) == 1 {
				synctest.Wait()
				require.ErrorIs(t, f.queue[2].invalid, crypto.ErrSignature, "verified ahead")
			}
			clear(p.Data)
		}
		require.Equal(t, want, got)
	})
}
