package relay

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// A busy connection never tells that it has run dry.
type busy struct{ transport.Conn }

func (busy) SetDry(func()) {}

// A peer that never pauses does not hold up what it sends for long, and does not overflow a small
// outbox whose peer is reading.
func TestBatchEnds(t *testing.T) {
	// With the claim, one message more is sent than fits into a whole number of batches.
	for outbox, sent := range map[int]int{1024: 256, 8: 64} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, &Server{Limits: Limits{OutboxMessages: outbox}}, words{})
			bob := b.as("bob")
			synctest.Wait() // while the welcome is still being written, nobody else can empty the outbox
			client, server := pipe.New()
			b.Speak(b.d).HandleConn(busy{server})
			alice := peer{t, client}
			alice.say("claim alice")
			for i := range sent {
				alice.say("send bob %d", i)
			}
			alice.expect("welcome")
			for i := range sent - 1 {
				bob.expect(fmt.Sprint("alice ", i))
			}
		})
	}
}
