package client

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// A service answers each letter from its handler, with the same data.
type service struct {
	*rig
	t  *testing.T
	id *crypto.Identity

	mu     sync.Mutex
	sent   map[crypto.PublicKey]int
	failed []error
}

// withService runs a service at a relay that stores quota letters of one sender for one recipient.
func withService(t *testing.T, quota int, options []SendOption, test func(*service)) {
	synctest.Test(t, func(t *testing.T) {
		r := withQuota(t, relay.DialectLimits{InboxPerSender: quota})
		s := &service{rig: r, t: t, id: testenv.NumberedIdentity(100), sent: make(map[crypto.PublicKey]int)}
		c := s.client(s.id, nil)
		go func() {
			_ = c.Handle(t.Context(), func(ctx context.Context, l *Letter) error {
				_, err := c.Send(ctx, l.From, Raw(l.Data), append(options, Clear())...)
				s.mu.Lock()
				defer s.mu.Unlock()
				if err != nil {
					s.failed = append(s.failed, err)
				} else {
					s.sent[l.From]++
				}
				return nil
			})
		}()
		test(s)
	})
}

// user connects a client that takes the given time for each answer, and counts them.
func (s *service) user(n byte, each *atomic.Int64) (*Client, *atomic.Int32) {
	c, answers := s.client(testenv.NumberedIdentity(n), nil), new(atomic.Int32)
	go func() {
		_ = c.Handle(s.t.Context(), func(ctx context.Context, _ *Letter) error {
			select {
			case <-time.After(time.Duration(each.Load())):
				answers.Add(1)
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	}()
	return c, answers
}

func pace(d time.Duration) *atomic.Int64 {
	each := new(atomic.Int64)
	each.Store(int64(d))
	return each
}

// latency returns the longest time that a new user waits for an answer, asking once a second.
func (s *service) latency(questions int) (longest time.Duration) {
	c := s.client(testenv.NumberedIdentity(99), nil)
	defer c.Close()
	for range questions {
		time.Sleep(time.Second)
		start := time.Now()
		send(s.t, c, s.id, "question", Clear())
		next(s.t, c)
		longest = max(longest, time.Since(start))
	}
	return longest
}

func (s *service) failures() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func TestTricklingReaderDoesNotStallAHandler(t *testing.T) {
	testenv.Long(t)
	withService(t, senderQuota(), nil, func(s *service) {
		each := pace(time.Second)
		slow, answers := s.user(1, each)
		go sendJobs(s.t, slow, s.id, 0, senderQuota()+500, 0, Clear())
		assert.Less(s.t, s.latency(5), 3*time.Second)

		go sendJobs(s.t, slow, s.id, 0, 100, 0, Clear())
		assert.Less(s.t, s.latency(5), 100*time.Millisecond, "the wait was renewed")

		failed := s.failures()
		require.NotEmpty(s.t, failed)
		for _, err := range failed {
			require.True(s.t, isRefused(err, frame.CodeQuota), err)
			require.ErrorContains(s.t, err, "another goroutine")
		}
		unread := senderQuota() + 600 - len(failed) - int(answers.Load())
		assert.LessOrEqual(s.t, unread, senderQuota(), "the relay could store all unread answers")
		each.Store(0)
		time.Sleep(time.Minute)
		assert.EqualValues(s.t, senderQuota()+600-len(failed), answers.Load(), "exactly the answers that did not fail arrive")

		// Having caught up, the user is waited for again.
		each.Store(int64(time.Millisecond))
		sendJobs(s.t, slow, s.id, 0, 2*senderQuota(), 0, Clear())
		time.Sleep(time.Minute)
		assert.Len(s.t, s.failures(), len(failed))
	})
}

func TestTricklingReaderDoesNotStallOtherKindsOfSend(t *testing.T) {
	testenv.Long(t)
	for name, option := range map[string]SendOption{"NoWait": NoWait(), "until stored": Until(Stored)} {
		t.Run(name, func(t *testing.T) {
			withService(t, senderQuota(), []SendOption{option}, func(s *service) {
				slow, _ := s.user(1, pace(time.Second))
				go sendJobs(s.t, slow, s.id, 0, senderQuota()+500, 0, Clear())
				assert.Less(s.t, s.latency(5), 3*time.Second)
			})
		})
	}
}

// Together the keys also use up the room for messages that await their read receipt.
func TestSeveralKeysShareAHandlersWait(t *testing.T) {
	testenv.Long(t)
	skipInRace(t)
	withService(t, 1000, nil, func(s *service) {
		var keys []*Client
		start := time.Now()
		for n := range byte(8) {
			c, _ := s.user(n+1, pace(time.Second))
			sendJobs(s.t, c, s.id, 0, 990, 0, Clear())
			keys = append(keys, c)
		}
		for _, c := range keys {
			sendJobs(s.t, c, s.id, 0, 50, 0, Clear())
		}
		s.latency(1)
		assert.Less(s.t, time.Since(start), 8*time.Second)

		// The shared time is used up, but a fast reader needs little.
		failed := len(s.failures())
		fast, answers := s.user(50, pace(time.Millisecond))
		sendJobs(s.t, fast, s.id, 0, 2500, 0, Clear())
		time.Sleep(time.Minute)
		assert.EqualValues(s.t, 2500, answers.Load())
		assert.Len(s.t, s.failures(), failed)
	})
}

// The first answer is refused, so the handler waits for a retry instead of for its turn.
func TestFullInboxDoesNotStallAHandler(t *testing.T) {
	testenv.Medium(t)
	skipInRace(t)
	withService(t, 1000, nil, func(s *service) {
		victim := testenv.NumberedIdentity(1)
		for n := range byte(10) {
			sendJobs(s.t, s.client(testenv.NumberedIdentity(n+2), nil), victim, 0, 1000, 0, Clear())
		}
		time.Sleep(time.Second)
		slow, _ := s.user(1, pace(5*time.Second))
		sendJobs(s.t, slow, s.id, 0, 100, 0, Clear())
		assert.Less(s.t, s.latency(5), 3*time.Second)
		require.NotEmpty(s.t, s.failures())
		assert.True(s.t, isRefused(s.failures()[0], frame.CodeInboxFull), s.failures()[0])
	})
}

func TestFastReaderGetsEveryAnswer(t *testing.T) {
	testenv.Long(t)
	skipInRace(t)
	withService(t, 1000, nil, func(s *service) {
		fast, answers := s.user(1, pace(4*time.Millisecond))
		sendJobs(s.t, fast, s.id, 0, 5000, 0, Clear())
		time.Sleep(time.Minute)
		assert.Empty(s.t, s.failures())
		assert.EqualValues(s.t, 5000, answers.Load())
	})
}
