package brep

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

const keepUp = `{"t":"set_pace","fast":true,"req":1}`

// publishUnsigned returns the receipt's flags. The relay does not verify publications.
func (p *peer) publishUnsigned(typ frame.Type, n int, flags uint8, name, content string) uint8 {
	f := p.frame(typ, (&frame.Publication{Name: []byte(name), Content: []byte(content)}).Append(nil))
	f.Flags = flags | frame.FlagReceipt
	binary.BigEndian.PutUint64(f.ID[:], uint64(n+1))
	p.send(f)
	receipt := p.next()
	require.Equal(p.t, frame.TypeReceipt, receipt.Type)
	return receipt.Flags
}

func TestPublicationIsChargedByRecipients(t *testing.T) {
	const count, topic = 200, "a/a/a/a/a"
	var overlapping []string // none matches, but each has to be followed to its last level
	for i := range 16 {
		levels := strings.NewReplacer("0", "a/", "1", "+/").Replace(fmt.Sprintf("%04b", i))
		overlapping = append(overlapping, subscribe(levels+"b", 1))
	}
	fast, byTen := []string{keepUp, subscribe(topic, 1)}, relay.DialectLimits{PublicationRecipients: 10}
	for name, c := range map[string]struct {
		limits     relay.DialectLimits
		recipients int
		requests   []string // of each recipient
		room       bool
		flags      uint8
		charged    int
	}{
		"nobody":              {limits: byTen, charged: 20},
		"one":                 {recipients: 1, requests: fast},
		"ten":                 {recipients: 10, requests: fast, charged: 2},
		"three of ten":        {limits: byTen, recipients: 3, requests: fast, charged: 60},
		"more than ten":       {limits: byTen, recipients: 12, requests: fast, charged: count},
		"room":                {limits: byTen, recipients: 2, requests: []string{keepUp, `{"t":"join_room","room":"` + topic + `","req":1}`}, room: true, charged: 40},
		"older subscriber":    {recipients: 1, requests: fast[1:], charged: count},
		"slow subscriber":     {recipients: 1, requests: append(fast, `{"t":"set_pace","fast":false,"req":1}`), charged: count},
		"retained":            {recipients: 1, requests: fast, flags: frame.FlagRetain, charged: count},
		"wildcards":           {limits: byTen, recipients: 1, requests: overlapping, charged: count},
		"explicit rate":       {limits: relay.DialectLimits{PublicationRate: 200}, recipients: 1, requests: fast, charged: count},
		"explicit messages":   {limits: relay.DialectLimits{MessageRate: 200}, recipients: 1, requests: fast, charged: count},
		"higher message rate": {limits: relay.DialectLimits{MessageRate: 50_000, PublicationRecipients: 10}, recipients: 1, requests: fast[1:], charged: count},
		"both explicit":       {limits: relay.DialectLimits{PublicationRate: 200, PublicationRecipients: 10}, recipients: 1, requests: fast, charged: 20},
	} {
		t.Run(name, func(t *testing.T) {
			c.limits.PublicationBurst = 1
			bubble(t, overrideLimits(c.limits), func(t *testing.T, r *rig) {
				peers := r.extended(1 + c.recipients)
				from, typ := peers[0], frame.TypePublish
				for _, p := range peers[1:] {
					for _, q := range c.requests {
						require.Contains(t, p.ask(q), `"ok":true`)
						time.Sleep(time.Second)
					}
				}
				if c.room {
					typ = frame.TypeRoomSend
					from.ask(c.requests[1])
					time.Sleep(time.Second)
				}
				charged, start := 0, time.Now()
				for i := range count {
					if from.publishUnsigned(typ, i, c.flags, topic, "x")&frame.FlagUncharged == 0 {
						charged++
					}
				}
				require.Equal(t, c.charged, charged)
				require.InDelta(t, float64(c.charged)/200, time.Since(start).Seconds(), 0.006)
			})
		})
	}
}

// TestBackloggedRecipientSlowsPublisher uses a room, where no gap would report a loss. The member says
// that it keeps up, but its connection carries only 500 messages a second.
func TestBackloggedRecipientSlowsPublisher(t *testing.T) {
	for size, count := range map[int]int{10: 2500, 8 << 10: 500} {
		bubble(t, nil, func(t *testing.T, r *rig) {
			p := r.extended(2)
			for _, p := range p {
				p.ask(keepUp)
				p.ask(`{"t":"join_room","room":"r","req":1}`)
			}
			go func() {
				for range count {
					_, _, _ = p[1].raw.Read()
					time.Sleep(2 * time.Millisecond)
				}
			}()
			start := time.Now()
			for i := range count {
				p[0].publishUnsigned(frame.TypeRoomSend, i, 0, "r", strings.Repeat("x", size))
			}
			require.Less(t, time.Since(start), time.Duration(count)*2*time.Millisecond)
			time.Sleep(5 * time.Second)
			synctest.Wait()
			require.EqualValues(t, count, r.server.Stats().Delivered)
		})
	}
}

func TestSetPaceNeedsBoolean(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		denied(t, frame.CodeMalformed, r.extended(1)[0].ask(`{"t":"set_pace","fast":1,"req":1}`))
	})
}
