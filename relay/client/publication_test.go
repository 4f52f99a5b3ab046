package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// TestSlowSubscriber: who does not take publications loses the oldest, is told so,
// and holds up neither letters nor other subscriptions.
func TestSlowSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 1000
		r := newRig(t)
		r.limits = relay.MaxLimits()
		r.start()
		alice := r.client(testenv.NumberedIdentity(1), func(c *Config) { c.MessageRate = 1e6 })
		bob := r.client(testenv.NumberedIdentity(2), nil)
		slow, quick := subscribe(t, bob, "#", Buffer(10)), subscribe(t, bob, "a")
		for i := range messages {
			publish(t, alice, "a", strconv.Itoa(i))
			requireHeard(t, quick.feed, "a: "+strconv.Itoa(i))
			if i%100 == 0 {
				send(t, alice, testenv.NumberedIdentity(2), "letter")
				require.Equal(t, "letter", next(t, bob).Text())
			}
		}
		requireHeard(t, slow.feed, "gap")
		for i := messages - 9; i < messages; i++ {
			requireHeard(t, slow.feed, "a: "+strconv.Itoa(i))
		}
		requireHeard(t, slow.feed, "nothing")
		require.Equal(t, uint64(messages-9), bob.Stats().Missed)
		require.Equal(t, uint64(2*messages), bob.Stats().Publications)
	})
}

// TestForgedPublications do not reach the application, and are counted.
func TestForgedPublications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		publisher := testenv.NumberedIdentity(3)
		message := func(topic string, change func(*frame.Brep)) *frame.Brep {
			p := frame.Publication{Name: []byte(topic), Content: []byte("x")}
			f := &frame.Brep{Type: frame.TypeMessage, ID: [16]byte{1}, Sender: publisher.Public(), Payload: p.Append(nil)}
			f.Signature = crypto.SignFrame(publisher, uint8(frame.TypePublish), f.ID, f.Payload)
			if change != nil {
				change(f)
			}
			return f
		}
		forgeries := []func(*frame.Brep){
			func(f *frame.Brep) { f.Signature[0]++ },
			func(f *frame.Brep) { f.Signature = [64]byte{} },
			func(f *frame.Brep) { f.Sender = testenv.NumberedIdentity(4).Public() },
			func(f *frame.Brep) { f.ID[0]++ },
			func(f *frame.Brep) { f.Payload[2] = 'b' },
			func(f *frame.Brep) { f.Payload[len(f.Payload)-1]++ },
			func(f *frame.Brep) { // signed for a room
				f.Signature = crypto.SignFrame(publisher, uint8(frame.TypeRoomSend), f.ID, f.Payload)
			},
			func(f *frame.Brep) { f.Signature = crypto.SignFrame(publisher, uint8(f.Type), f.ID, f.Payload) },
		}
		r := &fakeRelay{t: t, seed: relaySeed, script: func(c *fakeConn) {
			q, _, ok := c.asked()
			if !ok {
				return
			}
			c.write(message("a", nil)) // before the answer: not for it
			c.respond(frame.AppendResponse(nil, q.Req, frame.AppendSubscribed(nil, "+")))
			for _, forge := range forgeries {
				c.write(message("a", forge))
			}
			c.write(&frame.Brep{Type: frame.TypeMessage, Payload: []byte{0, 9}})
			c.write(&frame.Brep{Type: frame.TypeMessage})
			c.write(message("a/b", nil)) // another topic
			c.respond(frame.AppendGap(nil, "+"))
			c.respond(frame.AppendGap(nil, "#")) // of another filter
			c.write(message("a", func(f *frame.Brep) { f.Flags = frame.FlagRetain }))
			c.respond(frame.AppendGap(nil, "+"))
			c.respond(frame.AppendGap(nil, "+"))
			c.hold()
		}}
		var why []error
		c, err := r.client(func(c *Config) {
			c.Trace = &Trace{Dropped: func(_ crypto.PublicKey, err error) { why = append(why, err) }}
		})
		require.NoError(t, err)
		sub := subscribe(t, c, "+")
		synctest.Wait() // the last two gaps merge only while both are unread
		var got []*Publication
		for p, err := range sub.Messages(t.Context()) {
			require.NoError(t, err)
			if got = append(got, p); len(got) == 3 {
				break
			}
		}
		require.Equal(t, []*Publication{
			{Gap: true},
			{Topic: "a", From: publisher.Public(), ID: [16]byte{1}, Data: []byte("x"), Retained: true},
			{Gap: true},
		}, got)
		require.Len(t, why, len(forgeries))
		for _, err := range why {
			require.ErrorIs(t, err, crypto.ErrSignature)
		}
		require.Equal(t, uint64(len(forgeries)), c.Stats().Dropped)
		requireHeard(t, sub.feed, "nothing")
		require.NoError(t, c.Close())
	})
}

// A cipher is a sealer that writes everything backwards.
type cipher struct{}

var errCipher = errors.New("not backwards")

func backwards(b []byte) []byte {
	b = bytes.Clone(b)
	slices.Reverse(b)
	return b
}

func (cipher) Name(k subscription.Key) (subscription.Key, error) {
	if k.Name == "" {
		return subscription.Key{}, errCipher
	}
	return subscription.Key{Kind: k.Kind, Name: string(backwards([]byte(k.Name)))}, nil
}

func (c cipher) Seal(to subscription.Key, data []byte) (subscription.Key, []byte, error) {
	k, err := c.Name(to)
	return k, append([]byte("!"), backwards(data)...), err
}

func (cipher) FindGroup(context.Context) error                      { return nil }
func (cipher) AwaitKey(context.Context, bool) error                 { return nil }
func (cipher) LockNames(context.Context) (func(), error)            { return func() {}, nil }
func (cipher) RecordRetained(context.Context, string, []byte) error { return nil }
func (cipher) FormerNames(subscription.Key) []subscription.Key      { return nil }
func (cipher) Paused() bool                                         { return false }
func (cipher) Late() func([]byte) bool                              { return nil }
func (cipher) Err() error                                           { return nil }

func (cipher) Open(p *subscription.Publication) error {
	if len(p.Data) == 0 {
		p.Topic = string(backwards([]byte(p.Topic)))
		return nil
	}
	sealed, ok := bytes.CutPrefix(p.Data, []byte("!"))
	if !ok {
		return errCipher
	}
	p.Topic, p.Data = string(backwards([]byte(p.Topic))), backwards(sealed)
	return nil
}

// TestSealer: what is published with a sealer, and asked for, is what it makes of
// it, and what it does not open is dropped.
func TestSealer(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var why []error
		alice := r.client(testenv.NumberedIdentity(1), nil)
		bob, line := r.lineClient(testenv.NumberedIdentity(2))
		bob.cfg.Trace.Dropped = func(_ crypto.PublicKey, err error) { why = append(why, err) }
		sealed, subscribeSealed := func(o *sendOptions) { o.sealer = cipher{} }, func(o *subscribeOptions) { o.sealer = cipher{} }
		plain, sub := subscribe(t, bob, "+"), subscribe(t, bob, "topic", subscribeSealed)
		publish(t, alice, "topic", "data", sealed)
		publish(t, alice, "cipot", "atad")
		requireHeard(t, plain.feed, "cipot: !atad", "cipot: atad", "nothing")
		requireHeard(t, sub.feed, "topic: data")
		_, err := sub.feed.Next(func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			t.Cleanup(cancel)
			return ctx
		}(), bob.count.drop)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, []error{errCipher}, why)

		room, err := bob.JoinRoom(t.Context(), "room", subscribeSealed)
		require.NoError(t, err)
		require.Equal(t, "room", room.Name())
		other := join(t, alice, "moor")
		require.Equal(t, 2, other.Members())
		say(t, room, "hello")
		requireHeard(t, other.feed, "moor: !olleh")
		say(t, other, "!dlrow")
		requireHeard(t, room.feed, "room: world")
		line.cut()
		synctest.Wait()
		line.up()
		requireHeard(t, room.feed, "gap")
		require.Equal(t, 2, room.Members())
		requireHeard(t, sub.feed, "gap") // the subscription may be restored after the room

		publish(t, alice, "topic", "kept", sealed, Retain())
		publish(t, alice, "topic", "", sealed, Retain())
		requireHeard(t, sub.feed, "topic: kept", "topic: ", "nothing")
		requireHeard(t, subscribe(t, alice, "cipot").feed, "nothing")

		_, err = bob.Subscribe(t.Context(), "", subscribeSealed)
		require.ErrorIs(t, err, errCipher)
		_, err = bob.Publish(t.Context(), "", nil, sealed)
		require.ErrorIs(t, err, errCipher)
	})
}
