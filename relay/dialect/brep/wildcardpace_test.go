package brep

import (
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A listener records what a subscriber reads. Its fields may be used after synctest.Wait.
type listener struct {
	numbers map[string][]int // of the publications, by topic
	gaps    map[string][]time.Time
	letters int
}

// listen subscribes p to the filters. After the delay, it reads one frame per interval.
func listen(p *peer, delay, interval time.Duration, filters ...string) *listener {
	l := &listener{numbers: make(map[string][]int), gaps: make(map[string][]time.Time)}
	p.ask(keepUp)
	for _, filter := range filters {
		p.ask(subscribe(filter, 1))
	}
	go func() {
		for pause := delay; ; pause = interval {
			// Go 1.26's race detector can crash if goroutines of one bubble select on expired timers at once.
			if pause > 0 {
				select {
				case <-time.After(pause):
				case <-p.t.Context().Done():
				}
			}
			if p.t.Context().Err() != nil {
				return
			}
			f, err := p.Receive()
			if err != nil {
				return
			}
			l.record(&f, filters)
		}
	}()
	return l
}

func (l *listener) record(f *frame.Brep, filters []string) {
	switch f.Type {
	case frame.TypeMessage:
		p, _ := frame.DecodePublication(f.Payload)
		n, _ := strconv.Atoi(strings.TrimSpace(string(p.Content)))
		l.numbers[string(p.Name)] = append(l.numbers[string(p.Name)], n)
	case frame.TypeData:
		l.letters++
	case frame.TypeResponse:
		for _, filter := range filters {
			if string(f.Payload) == string(frame.AppendGap(nil, filter)) {
				l.gaps[filter] = append(l.gaps[filter], time.Now())
			}
		}
	}
}

// lastPublication makes IDs unique, because the relay drops a repeated publication.
var lastPublication atomic.Int32

// publishNumbers publishes the numbers below count as fast as the relay allows, and returns how long that took.
func (p *peer) publishNumbers(topic string, count int) time.Duration {
	start := time.Now()
	for i := range count {
		p.publishUnsigned(frame.TypePublish, int(lastPublication.Add(1)), 0, topic, strconv.Itoa(i)+strings.Repeat(" ", 200))
	}
	return time.Since(start)
}

func TestSlowWildcardSubscriberDoesNotPacePublisher(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct {
		strangers       int
		delay, interval time.Duration
		requests        []string
	}{
		"never reads":           {strangers: 1, delay: time.Hour},
		"reads slowly":          {strangers: 1, interval: time.Second},
		"reads 300 a second":    {strangers: 1, interval: 3 * time.Millisecond},
		"several keys":          {strangers: 10, interval: 20 * time.Millisecond},
		"says that it is slow":  {strangers: 1, requests: []string{`{"t":"set_pace","fast":false,"req":1}`}},
		"has another topic too": {strangers: 1, delay: time.Hour, requests: []string{subscribe("other", 1)}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, nil, func(t *testing.T, r *rig) {
				p := r.extended(2 + c.strangers)
				member := listen(p[1], 0, 0, "a")
				for _, stranger := range p[2:] {
					listen(stranger, c.delay+time.Millisecond, c.interval, "#")
					for _, q := range c.requests {
						stranger.ask(q)
					}
				}
				assert.Less(t, p[0].publishNumbers("a", 2800), time.Second)
				synctest.Wait()
				assert.Len(t, member.numbers["a"], 2800)
			})
		})
	}
}

func TestWildcardSubscriberLosesNothingInABurst(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct{ delay, interval time.Duration }{
		"fast":           {},
		"stalls briefly": {delay: 400 * time.Millisecond},
		"slower link":    {interval: 300 * time.Microsecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, nil, func(t *testing.T, r *rig) {
				p := r.extended(3)
				listen(p[2], time.Hour, 0, "other/#")
				p[0].publishNumbers("other/a", 2000) // this uses up the publisher's allowance, which then returns
				time.Sleep(11 * time.Second)
				p[0].publishNumbers("other/a", 200) // a subscriber that is losing publications gets none of it
				l := listen(p[1], c.delay, c.interval, "a/+")
				p[0].publishNumbers("a/b", 2800)
				time.Sleep(time.Second)
				synctest.Wait()
				assert.Equal(t, 2800, len(l.numbers["a/b"]))
				assert.Empty(t, l.gaps)
			})
		})
	}
}

// The subscriber's outbox is never empty during the flood.
func TestSlowSubscriberIsToldOfLaterGaps(t *testing.T) {
	testenv.Medium(t)
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.extended(2)
		l := listen(p[1], 0, 2*time.Millisecond, "#")
		var end time.Time
		for range 8 {
			time.Sleep(time.Second)
			p[0].publishNumbers("a", 1500)
			end = time.Now()
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		gaps, got := l.gaps["#"], l.numbers["a"]
		require.NotEmpty(t, gaps)
		assert.True(t, gaps[len(gaps)-1].After(end), "no gap was reported after the last loss")
		assert.Less(t, len(gaps), 20)
		assert.Equal(t, 1499, got[len(got)-1])
	})
}

func TestWildcardFloodSparesOtherTraffic(t *testing.T) {
	testenv.Long(t)
	bubble(t, func(r *rig) { r.server.Inbox = inbox.NewMemory(nil) }, func(t *testing.T, r *rig) {
		p := r.extended(3)
		l := listen(p[2], 0, time.Millisecond, "#", "exact")
		publications, limit := 45_000, 6*time.Second
		if testenv.Quick() {
			publications, limit = 30_000, 4*time.Second
		}
		flooded := make(chan time.Duration, 1)
		go func() { flooded <- p[0].publishNumbers("flood", publications) }()
		time.Sleep(time.Second)
		p[1].publishNumbers("exact", 100)
		time.Sleep(time.Second)
		for range 300 { // more than fit, so that some come from the inbox
			p[1].data(p[2].id, "letter")
		}
		assert.Empty(t, flooded, "the flood has ended before the letters were sent")
		assert.Less(t, <-flooded, limit)
		synctest.Wait()
		assert.Equal(t, 300, l.letters)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		assert.Equal(t, 100, len(l.numbers["exact"]))
		assert.Empty(t, l.gaps["exact"])
		assert.NotEmpty(t, l.gaps["#"])
	})
}

func TestExactSubscriptionPacesDespiteAWildcard(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		p := r.extended(2)
		l := listen(p[1], 0, 2*time.Millisecond, "#", "a")
		p[0].publishNumbers("a", 2800)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		assert.Equal(t, 2800, len(l.numbers["a"]))
	})
}

// A cluster holds every publisher to the publication rate, and no subscriber lowers that.
func TestSlowWildcardSubscriberInACluster(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		one, _ := spiedRig(t, db)
		two, _ := spiedRig(t, db)
		publisher := one.login(testenv.NumberedIdentity(1), formExtended)
		near := listen(one.login(testenv.NumberedIdentity(2), formExtended), 20*time.Second, 0, "#")
		far := listen(two.login(testenv.NumberedIdentity(3), formExtended), 20*time.Second, 0, "#")
		healthy := listen(two.login(testenv.NumberedIdentity(4), formExtended), 0, 0, "#")
		assert.LessOrEqual(t, publisher.publishNumbers("a", 2800), (2800-399)*time.Second/200)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		assert.Equal(t, 2800, len(healthy.numbers["a"]))
		assert.NotEmpty(t, near.gaps["#"])
		assert.NotEmpty(t, far.gaps["#"])
	})
}
