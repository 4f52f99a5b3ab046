package relaytest_test

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/stretchr/testify/assert"
)

func TestBandwidthIsSharedAndBuffered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := relaytest.NewNetwork(t, 1)
		n.Set(relaytest.Faults{Bandwidth: 8000, Buffer: 2 << 20}, relaytest.Faults{})
		start := time.Now()
		var wg sync.WaitGroup
		for range 2 {
			near, far := net.Pipe()
			data := bytes.Repeat([]byte("0123456"), 160_000)
			_, err := n.Stream(near).Write(data)
			assert.NoError(t, err)
			assert.Zero(t, time.Since(start), "the buffer takes it all")
			wg.Go(func() {
				got := make([]byte, len(data))
				first, _ := far.Read(got)
				assert.Less(t, time.Since(start), time.Second)
				_, _ = io.ReadFull(far, got[first:])
				assert.True(t, bytes.Equal(data, got))
				assert.InDelta(t, 280, time.Since(start).Seconds(), 1)
			})
		}
		wg.Wait()
	})
}

func TestSuspendLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := relaytest.NewNetwork(t, 1)
		near, far := net.Pipe()
		near = n.Stream(near)
		start := time.Now()
		time.AfterFunc(time.Minute, n.Suspend())
		time.AfterFunc(time.Hour, n.Suspend())
		n.Set(relaytest.Faults{}, relaytest.Faults{})
		_, _ = io.WriteString(near, "hello")
		near.Close()
		got, _ := io.ReadAll(far)
		assert.Equal(t, "hello", string(got))
		assert.Equal(t, time.Hour, time.Since(start))
	})
}

func TestSkewedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assert.Equal(t, time.Hour, time.Since(relaytest.SkewedClock(-time.Hour)()))
	})
}
