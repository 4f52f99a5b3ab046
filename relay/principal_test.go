package relay

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type userKey struct{}

// A hostedConn has a context, as one that began as an HTTP request does.
type hostedConn struct {
	transport.Conn
	ctx context.Context
}

func (c hostedConn) Value(key any) any {
	if key == transport.ContextKey {
		return c.ctx
	}
	return nil
}

func TestHostLoginReachesEveryHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls []string
		record := func(hook string, ctx context.Context, c ConnInfo) error {
			calls = append(calls, fmt.Sprint(hook, " ", ctx.Value(userKey{}), " ", c.Principal))
			return ctx.Err()
		}
		b := newBench(t, &Server{Policy: Policy{
			Connect: func(ctx context.Context, c ConnInfo) error { return record("connect", ctx, c) },
			Claim: func(ctx context.Context, c ClaimInfo) (Grant, error) {
				return Grant{Principal: c.Token}, record("claim", ctx, c.Conn)
			},
			Send:      func(ctx context.Context, i SendInfo) error { return record("send", ctx, i.Conn) },
			Publish:   func(ctx context.Context, i SendInfo) error { return record("publish", ctx, i.Conn) },
			Join:      func(ctx context.Context, i JoinInfo) error { return record("join", ctx, i.Conn) },
			Subscribe: func(ctx context.Context, i JoinInfo) error { return record("subscribe", ctx, i.Conn) },
			Match: func(ctx context.Context, i JoinInfo) error {
				_ = record("match", ctx, i.Conn)
				return &Refusal{Code: CodeDenied}
			},
		}}, talk{})
		request, finish := context.WithCancel(context.WithValue(t.Context(), userKey{}, "ann"))
		finish() // as net/http does once the connection is upgraded
		client, server := pipe.New()
		b.Speak(b.d).HandleConn(hostedConn{server, request})
		ann := peer{t, client}
		for _, line := range []string{"claim ann red", "send ann x", "join g", "pub g x", "renew blue", "sub t", "play go"} {
			ann.say("%s", line)
		}
		assert.Contains(t, ann.drain(t), "no denied")
		assert.Equal(t, []string{
			"connect ann <nil>", "claim ann <nil>", "send ann red", "join ann red", "publish ann red",
			"claim ann red", "subscribe ann blue", "match ann blue",
		}, calls)
		for session := range b.Sessions() {
			assert.Equal(t, "blue", session.Principal)
		}
		assert.Zero(t, b.games.Len())
	})
}

func TestPolicyMayKeepNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kept []string
		keepSend := func(_ context.Context, i SendInfo) error { kept = append(kept, i.To.Name); return nil }
		keepJoin := func(_ context.Context, i JoinInfo) error { kept = append(kept, i.Group.Name); return nil }
		b := newBench(t, &Server{Policy: Policy{
			Send: keepSend, Publish: keepSend, Join: keepJoin, Subscribe: keepJoin, Match: keepJoin,
			Claim: func(_ context.Context, c ClaimInfo) (Grant, error) {
				kept = append(kept, c.Address.Name)
				return Grant{}, nil
			},
		}}, words{})
		b.as("name")
		synctest.Wait()
		p, buffer := b.port("name"), []byte("name")
		borrowed := Address{Realm: 2, Name: unsafe.String(&buffer[0], len(buffer))}
		p.calls.enter()
		defer p.calls.exit()
		p.Send(&Message{To: borrowed})
		p.Arrive(&Message{To: borrowed})
		_, _ = p.Publish(&Message{To: borrowed}, PublishOptions{})
		_, _ = p.PublishTopic(&Message{To: borrowed}, RetainNo)
		require.NoError(t, p.Join(borrowed, nil))
		require.NoError(t, p.Subscribe(borrowed, nil))
		require.NoError(t, p.Match(borrowed))
		require.NoError(t, p.Claim(Claim{Address: borrowed}))
		clear(buffer)
		require.Len(t, kept, 9)
		for i, name := range kept {
			assert.Equal(t, "name", name, i)
		}
	})
}

// A linkWords connection stands for a link to another relay, with limits of its own.
type linkWords struct{ words }

func (linkWords) Name() string { return "link" }

func TestArrivalsHaveTheRecipientsQuota(t *testing.T) {
	for want, link := range map[int]DialectLimits{2: {}, 1: {InboxMessages: 1}} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, &Server{Inbox: memory(), Limits: Limits{Dialects: map[string]DialectLimits{
				"words": {InboxMessages: 2, InboxTTL: time.Hour}, "link": link,
			}}}, words{})
			require.NoError(t, b.as("bob").Close(0, ""))
			other := peer{t, b.Dial(linkWords{words{limits: DialectLimits{InboxMessages: 100, InboxTTL: 168 * time.Hour}}})}
			for i := range 10 {
				other.say("keep alice bob %d", i)
				other.hear()
			}
			stored := 0
			for e, err := range b.Inbox.Entries(t.Context(), Address{Realm: 1, Name: "bob"}, 0) {
				require.NoError(t, err)
				assert.Equal(t, time.Hour, e.Expires.Sub(e.Stored))
				stored++
			}
			assert.Equal(t, want, stored)
		})
	}
}

func TestInterruptedPolicyIsNoRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, &Server{Policy: Policy{Send: func(ctx context.Context, _ SendInfo) error {
			<-ctx.Done()
			return ctx.Err()
		}}}, words{})
		ann := b.as("ann")
		ann.say("send bob x")
		synctest.Wait()
		require.NoError(t, b.Drain(t.Context()))
		said, _ := ann.rest()
		assert.Equal(t, []string{"bye going-away"}, said)
	})
}
