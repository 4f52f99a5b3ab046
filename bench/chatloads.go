package main

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const (
	chatMembers = 5
	chatPosters = 64 // posts that are under way at the highest rate
)

// A chatServer has groups whose members are all online. A member is a number below chatMembers.
type chatServer interface {
	// join has the members of a group follow its log, and returns when they do. post waits until the item is stored.
	join(group int, received func(member int, item []byte)) (post func(member int, item []byte) error, err error)
}

// A chatOpener starts a server, and connects chatMembers users for each of the setting chats.
type chatOpener func(*trial) (chatServer, error)

// chatUser returns the user who is a member of a group. Beyond the setting chats, users are in several groups, each
// time with other users.
func (t *trial) chatUser(group, member int) int {
	return (group+member*(group/t.chats))%t.chats*chatMembers + member
}

// chatKeys returns the keys of a group's members, without that of member 0.
func (t *trial) chatKeys(group int) (keys []crypto.PublicKey) {
	for member := 1; member < chatMembers; member++ {
		keys = append(keys, t.users[t.chatUser(group, member)].Public())
	}
	return keys
}

// A chat is one group. It has one post under way at a time.
type chat struct {
	post     func(member int, item []byte) error
	received [chatMembers]int64 // the posts that each member has
	delays   [chatMembers]time.Duration
	missing  atomic.Int32  // members who lack the current post
	arrived  chan struct{} // signaled when there are none

	mu    sync.Mutex // held during a post
	posts int64
	began time.Time
}

// A chatLoad posts to all groups in turn, in an order that has nothing to do with that of their creation.
type chatLoad struct {
	t     *trial
	chats []*chat
	turns atomic.Int64
}

// A chatSize is a number of groups, and that of the posts that precede the measurement, as multiples of the setting chats.
type chatSize struct{ groups, posts int }

var (
	fewChats  = chatSize{groups: 1, posts: chatMembers} // each member has posted once
	manyChats = chatSize{groups: 10, posts: 10 * chatMembers}

	// fewBusyChats is the baseline of manyChats. Its store is as full, and so has as much to compact.
	fewBusyChats = chatSize{groups: 1, posts: manyChats.posts}
)

func startChats(t *trial, open chatOpener, size chatSize) (*chatLoad, error) {
	t.timeout.Reset(3 * trialTimeout) // a cluster needs minutes for the first posts
	server, err := open(t)
	if err != nil {
		return nil, err
	}
	l := &chatLoad{t: t, chats: make([]*chat, size.groups*t.chats)}
	want := newMessage(messageSize, 0)
	t.inParallel(len(l.chats), func(group int) (err error) {
		c := &chat{posts: int64(group), arrived: make(chan struct{}, 1)} // so that every group expects other posts
		for member := range c.received {
			c.received[member] = c.posts
		}
		l.chats[group] = c
		c.post, err = server.join(group, func(member int, item []byte) {
			t.check(want.expect(item, c.received[member]))
			c.receive(member)
		})
		return err
	})
	rand.New(rand.NewPCG(1, 0)).Shuffle(len(l.chats), func(i, j int) { l.chats[i], l.chats[j] = l.chats[j], l.chats[i] })
	t.inParallel(size.posts*t.chats, func(int) error {
		l.postNext()
		return nil
	})
	t.sleep(t.settle)
	return l, context.Cause(t.ctx)
}

func (c *chat) receive(member int) {
	c.received[member]++
	c.delays[member] = time.Since(c.began)
	if c.missing.Add(-1) == 0 {
		c.arrived <- struct{}{}
	}
}

// postNext has the next member of the next group post. It waits until all members have the post, and returns how long
// that took for the others.
func (l *chatLoad) postNext() []time.Duration {
	c := l.chats[l.turns.Add(1)%int64(len(l.chats))]
	c.mu.Lock()
	defer c.mu.Unlock()
	author, item := int(c.posts%chatMembers), newMessage(messageSize, 0).numbered(c.posts)
	c.posts++
	c.began = time.Now()
	c.missing.Store(chatMembers)
	l.t.check(c.post(author, item))
	select {
	case <-c.arrived:
		l.t.progress.Add(1)
		return slices.Concat(c.delays[:author], c.delays[author+1:])
	case <-l.t.ctx.Done():
		return nil
	}
}

// chatRate measures the highest rate of posts.
func chatRate(open chatOpener, size chatSize) measurement {
	return func(t *trial) (sample, error) {
		l, err := startChats(t, open, size)
		if err != nil {
			return sample{}, err
		}
		return l.highestRate(), nil
	}
}

func (l *chatLoad) highestRate() sample {
	t := l.t
	for range min(chatPosters, len(l.chats)) {
		t.senders.Go(func() {
			for t.running() {
				l.postNext()
			}
		})
	}
	return t.steadyRateFor(logTime*t.duration, 1)
}

// chatDelay measures the 99th percentile of the milliseconds from a post to each other member, at a steady rate. That
// is half of the highest rate of the first server that is measured, which is the baseline.
func chatDelay(open chatOpener) measurement {
	return func(t *trial) (sample, error) {
		l, err := startChats(t, open, fewChats)
		if err != nil {
			return sample{}, err
		}
		if t.chatPace == 0 {
			t.chatPace = l.highestRate().value / 2
			t.sleep(t.settle)
		}
		l.postSteadily(t.warmUp)
		var delays []time.Duration
		s := t.observe(func() float64 {
			delays = l.postSteadily(logTime * t.duration)
			return float64(len(delays) / (chatMembers - 1))
		})
		if len(delays) > 0 { // otherwise the trial has failed
			slices.Sort(delays)
			s.value = delays[len(delays)*99/100].Seconds() * 1000
		}
		return s, nil
	}
}

// postSteadily starts chatPace posts a second, however many are under way, and returns the delays of all.
func (l *chatLoad) postSteadily(d time.Duration) (delays []time.Duration) {
	var mu sync.Mutex
	var posts sync.WaitGroup
	start, pace := time.Now(), l.t.chatPace
	for n := 0.0; n < math.Ceil(d.Seconds()*pace) && l.t.ctx.Err() == nil; n++ {
		time.Sleep(time.Duration(n/pace*float64(time.Second)) - time.Since(start))
		posts.Go(func() {
			own := l.postNext()
			mu.Lock()
			defer mu.Unlock()
			delays = append(delays, own...)
		})
	}
	posts.Wait()
	return delays
}
