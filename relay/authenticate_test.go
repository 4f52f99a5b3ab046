package relay

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/transport"
)

// permits is an Authenticate hook whose tokens a test can change.
type permits struct {
	byToken sync.Map      // to a Permit or an error
	gate    chan struct{} // if not nil, holds back the answer until it is closed
}

func (p *permits) authenticate(_ context.Context, c Credentials) (Permit, error) {
	v, _ := p.byToken.Load(c.Token)
	if p.gate != nil {
		<-p.gate
	}
	switch v := v.(type) {
	case Permit:
		return v, nil
	case error:
		return Permit{}, v
	}
	return Permit{}, &Refusal{Code: CodeNotAuthenticated}
}

func privateRelay(t *testing.T, d Dialect, scenario func(*bench, *permits)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(permits)
		p.byToken.Store("good", Permit{Subject: "ann"})
		scenario(newBench(t, &Server{Authenticate: p.authenticate}, d), p)
	})
}

func (p peer) expectEnd(code Code, closeCode uint16) {
	p.t.Helper()
	rest, closed := p.rest()
	require.Equal(p.t, []string{"bye " + code.String()}, rest)
	require.Equal(p.t, closeCode, closed)
}

func TestAuthenticateAtClaim(t *testing.T) {
	privateRelay(t, words{}, func(b *bench, _ *permits) {
		ann := b.as("ann good")
		for _, token := range []string{"", "bad"} {
			stranger := b.dial(0)
			stranger.say("claim ann %s", token)
			stranger.expectEnd(CodeNotAuthenticated, transport.ClosePolicy)
		}
		ann.say("renew bad")
		ann.expect("no not-authenticated")
		assert.Zero(t, b.Reauthenticate(), "the old token remains")
		ann.say("send ann hello")
		ann.expect("ann hello")
		synctest.Wait() // until the strangers are gone
		for s := range b.Sessions() {
			assert.Equal(t, "ann", s.Subject)
		}
	})
}

// anonymous is words without a login: it presents a token, and is ready at once.
type anonymous struct {
	words
	token string
}

func (d anonymous) NewSession(p *Port) (Session, error) {
	err := p.Renew(d.token)
	p.Ready()
	return &wordsSession{p: p}, err
}

func TestAuthenticateWithoutAddress(t *testing.T) {
	privateRelay(t, anonymous{token: "good"}, func(b *bench, p *permits) {
		member := b.dial(0)
		member.say("room r")
		member.expect("room 1")

		p.gate = make(chan struct{})
		stranger := peer{t, b.Dial(anonymous{token: "bad"})}
		stranger.say("pub r hello")
		close(p.gate)
		stranger.expectEnd(CodeNotAuthenticated, transport.ClosePolicy)
		member.silent()

		p.byToken.Delete("good")
		assert.Equal(t, 1, b.Reauthenticate())
		member.expectEnd(CodeNotAuthenticated, transport.ClosePolicy)
	})
}

func TestPermitExpires(t *testing.T) {
	privateRelay(t, words{}, func(b *bench, p *permits) {
		start := time.Now()
		p.byToken.Store("short", Permit{Expires: start.Add(time.Minute)})
		p.byToken.Store("long", Permit{Expires: start.Add(10 * time.Minute)})
		ann, bob := b.as("ann short"), b.as("bob short")
		bob.say("renew long")
		ann.expectEnd(CodeNotAuthenticated, transport.CloseTryLater)
		assert.Equal(t, time.Minute, time.Since(start))
		bob.expectEnd(CodeNotAuthenticated, transport.CloseTryLater)
		assert.Equal(t, 10*time.Minute, time.Since(start))

		late := b.dial(0)
		late.say("claim ann long")
		late.expectEnd(CodeNotAuthenticated, transport.ClosePolicy)
	})
}

func TestReauthenticate(t *testing.T) {
	privateRelay(t, words{}, func(b *bench, p *permits) {
		p.byToken.Store("revoked", Permit{})
		p.byToken.Store("unknown", Permit{})
		ann, bob, cat := b.as("ann good"), b.as("bob revoked"), b.as("cat unknown")
		p.byToken.Delete("revoked")
		p.byToken.Store("unknown", errors.New("the database is down"))
		assert.Equal(t, 1, b.Reauthenticate())
		bob.expectEnd(CodeNotAuthenticated, transport.ClosePolicy)
		ann.say("send cat hello")
		cat.expect("ann hello")
	})
}

func TestRefusedMoveKeepsCredentials(t *testing.T) {
	privateRelay(t, words{inUse: Reject}, func(b *bench, p *permits) {
		p.byToken.Store("revoked", Permit{})
		b.as("bob good")
		ann := b.as("ann revoked")
		ann.say("at bob good")
		require.Contains(t, ann.hear(), "no ")
		p.byToken.Delete("revoked")
		assert.Equal(t, 1, b.Reauthenticate())
	})
}

func TestRevocationDuringLogin(t *testing.T) {
	privateRelay(t, words{}, func(b *bench, p *permits) {
		p.gate = make(chan struct{})
		ann := b.dial(0)
		ann.say("claim ann good")
		synctest.Wait() // the hook has decided, but not answered
		p.byToken.Delete("good")
		go b.Reauthenticate()
		for range 100 { // synctest.Wait does not return while a goroutine waits for a mutex
			runtime.Gosched()
		}
		close(p.gate)
		_, code := ann.rest()
		assert.EqualValues(t, transport.ClosePolicy, code)
	})
}

func TestTopicPermissions(t *testing.T) {
	privateRelay(t, talk{}, func(b *bench, p *permits) {
		p.byToken.Store("reader", Permit{Topics: &TopicPermissions{Publish: []string{"up/+"}, Subscribe: []string{"news/#"}}})
		p.byToken.Store("none", Permit{Topics: new(TopicPermissions)})
		ann, bob := b.as("ann good"), b.as("bob reader")
		ann.say("sub up/#")
		ann.expect("subscribed up/#")
		for _, forbidden := range []string{"sub #", "sub +/a", "sub up/a", "tell news/a x", "keep up/a/b x", "drop up"} {
			bob.say("%s", forbidden)
			bob.expect("no denied")
		}
		bob.say("sub news/+")
		bob.expect("subscribed news/+")
		bob.say("tell up/a hello")
		ann.expect("up/a bob hello")

		bob.say("renew reader")
		bob.say("renew good")
		ann.say("tell news/a hello")
		bob.expect("news/a ann hello")
		bob.say("renew none") // which must not keep the subscription
		bob.expectEnd(CodeNotAuthenticated, transport.CloseTryLater)
	})
}

// TestCovers compares covers with the topics that two filters match, for all short filters.
func TestCovers(t *testing.T) {
	paths := func(depth int, levels ...string) (all []string) {
		last := []string{""}
		for range depth {
			var next []string
			for _, prefix := range last {
				for _, level := range levels {
					next = append(next, prefix+"/"+level)
					all = append(all, (prefix + "/" + level)[1:])
				}
			}
			last = next
		}
		return all
	}
	topics, filters := paths(4, "a", "b", ""), paths(3, "a", "", "+", "#")
	for _, wide := range filters {
		for _, narrow := range filters {
			if !(pubsub.Limits{}).ValidFilter(wide) || !(pubsub.Limits{}).ValidFilter(narrow) {
				continue
			}
			var missed []string
			for _, topic := range topics {
				if pubsub.Match(narrow, topic) && !pubsub.Match(wide, topic) {
					missed = append(missed, topic)
				}
			}
			require.Equal(t, missed == nil, covers(wide, narrow), "%q and %q: %s", wide, narrow, strings.Join(missed, " "))
		}
	}
}
