package brepclient

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestSmallFramesDoNotStarveALargeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, r := fakeSession(t, formExtended, ClientOptions{}, pipe.Options{})
		go func() {
			small := &frame.Brep{Type: frame.TypeSealed, Payload: make([]byte, 64<<10)}
			for c.Send(t.Context(), small) == nil {
			}
		}()
		synctest.Wait()
		go c.Send(t.Context(), &frame.Brep{Type: frame.TypeData, Payload: make([]byte, sendQueueBytes-1000)})
		for n := 0; r.read().Type != frame.TypeData; n++ {
			require.Less(t, n, 200)
			time.Sleep(time.Millisecond)
		}
	})
}
