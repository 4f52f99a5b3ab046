package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/pairing"
	"github.com/sotto-relay/sotto/relay/internal/guests"
)

const noDevicePass = "device code is unknown or has ended"

func agree(context.Context, pairing.Question) (bool, error) { return true, nil }

// offerIdentity starts a handover. Its result is sent on done.
func (h *home) offerIdentity(ctx context.Context, old *client.Client) (code pairing.Code, done <-chan error) {
	offer, err := pairing.OfferIdentity(old, &pairing.Options{Timeout: time.Hour})
	require.NoError(h.t, err)
	result := make(chan error, 1)
	go func() { result <- offer.HandOver(ctx, agree) }()
	return offer.Code(), result
}

// linkDevice returns the identity that a new device gets with nothing but a code.
func (h *home) linkDevice(old *client.Client, temporary *crypto.Identity) (received *crypto.Identity) {
	ctx := testContext(h.t)
	code, done := h.offerIdentity(ctx, old)
	store := func(id *crypto.Identity) error {
		received = id
		return nil
	}
	fresh := h.mustConnect(temporary, code.Pass())
	require.NoError(h.t, pairing.ReceiveIdentity(ctx, fresh, code, agree, store, nil))
	require.NoError(h.t, <-done)
	requireEnds(h.t, fresh, noDevicePass)
	return received
}

func (h *home) storedKeys(bucket string) (keys []string) {
	for item, err := range h.node.Server().State.Range(h.t.Context(), bucket, "") {
		require.NoError(h.t, err)
		keys = append(keys, item.Key)
	}
	return keys
}

func TestAGuestLinksADevice(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id, old := h.guest()
		temporary := testenv.Identity(t)
		received := h.linkDevice(old, temporary)
		assert.Equal(t, id.Public(), received.Public())
		h.mustConnect(received, "")

		assert.Contains(t, h.refusal(temporary, ""), "this relay is private")
		assert.Len(t, h.storedKeys(guests.KeyBucket), 1)
		assert.Empty(t, h.storedKeys(guests.DeviceBucket))
		assert.Empty(t, h.log.String())
	})
}

func TestAUserLinksADeviceAtAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		h := newHome(t, func(c *Config) { c.Cluster = db.Node() })
		h.config.Cluster = db.Node()
		h.node = start(t, h.config)
		assert.Equal(t, h.ann.Key(), h.linkDevice(h.ann, testenv.Identity(t)).Public())
	})
}

func TestANewDeviceMayComeBeforeItsPass(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		offer, err := pairing.OfferIdentity(h.ann, nil)
		require.NoError(t, err)
		time.AfterFunc(500*time.Millisecond, func() { _ = offer.HandOver(t.Context(), agree) })
		h.mustConnect(testenv.Identity(t), offer.Code().Pass())
	})
}

func TestADevicePassEnds(t *testing.T) {
	testenv.Medium(t)
	type maker struct {
		client *client.Client
		cancel func()
	}
	ban := func(h *home, target admin.Target) {
		_, err := h.node.Admin().Ban(h.t.Context(), target, 0)
		require.NoError(h.t, err)
	}
	for name, end := range map[string]func(*home, maker){
		"with its offer":      func(_ *home, m maker) { m.cancel() },
		"with the next offer": func(h *home, m maker) { h.offerIdentity(h.t.Context(), m.client) },
		"after ten minutes":   func(*home, maker) { time.Sleep(10 * time.Minute) },
		"with a banned maker": func(h *home, m maker) { ban(h, admin.Target{Address: relay.KeyAddress(m.client.Key())}) },
		"with a banned token": func(h *home, _ maker) { ban(h, admin.Target{TokenID: access.TokenID(annsToken)}) },
		"with a removed guest": func(h *home, m maker) {
			require.NoError(h.t, h.node.Admin().RemoveGuest(h.t.Context(), m.client.Key()))
		},
		"with a lost sponsor": func(h *home, _ maker) {
			h.write(h.tokens, bobsToken)
			require.NoError(h.t, h.node.Reload())
		},
	} {
		t.Run(name, func(t *testing.T) {
			inHome(t, func(t *testing.T, h *home) {
				_, old := h.guest()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				code, _ := h.offerIdentity(ctx, old)
				fresh := h.mustConnect(testenv.Identity(t), code.Pass())
				end(h, maker{old, cancel})
				requireEnds(t, fresh, "")
				assert.Contains(t, h.refusal(testenv.Identity(t), code.Pass()), noDevicePass)
			})
		})
	}
}

func TestADevicePassAllowsOnlyMeetingItsMaker(t *testing.T) {
	verbs := append(literalVerbs(t), logs.PutLastingVerb, logs.GetLastingVerb, logs.GroupsVerb, logs.LeaveVerb, logs.RoomVerb,
		pushwire.PutVerb, recordwire.ListVerb, recordwire.PutVerb, passwire.PutVerb, passwire.AddGuestVerb,
		passwire.PutDeviceVerb, passwire.DeleteDeviceVerb)
	inHome(t, func(t *testing.T, h *home) {
		code, _ := h.offerIdentity(t.Context(), h.ann)
		maker := h.ann.Key()
		a := h.rawSession(code.Pass())

		for _, verb := range verbs {
			body := fmt.Appendf(nil, `{"t":%q,"key":"%v","game":"chess","req":1}`, verb, maker)
			refusal := a.try(frame.Brep{Type: frame.TypeRequest, Payload: body})
			switch verb {
			case "capabilities", "cancel_match", "bind", "unbind":
			case "attach", "put_card", "get_card":
				assert.Equal(t, frame.CodeUnknownVerb, refusal, verb)
			default:
				assert.Equal(t, frame.CodeDenied, refusal, verb)
			}
		}
		allowed := []frame.Type{0, frame.TypePing, frame.TypePong, frame.TypeNodeInfo, frame.TypeRequest}
		for kind := range frame.Type(0x50) {
			if !slices.Contains(allowed, kind) {
				assert.Equal(t, frame.CodeDenied, a.try(frame.Brep{Type: kind, Payload: maker[:]}), "type %#x", kind)
			}
		}
		assert.Equal(t, frame.CodeDenied, a.try(letterTo(maker, 0, 400, 0)), "a letter to the maker")
		open := frame.Channel{Recipient: testenv.Identity(t).Public(), Kind: frame.ChannelOpen, Body: make([]byte, 64)}
		assert.Equal(t, frame.CodeDenied, a.try(frame.Brep{Type: frame.TypeSealed, Payload: open.Append(nil)}), "another channel")
	})
}

func TestANewDeviceGetsNoLetters(t *testing.T) {
	inHome(t, func(t *testing.T, h *home) {
		id := testenv.Identity(t)
		_, err := h.ann.Send(testContext(t), id.Public(), client.Text("hello"))
		require.NoError(t, err)
		code, _ := h.offerIdentity(t.Context(), h.ann)
		brief, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, err := range h.mustConnect(id, code.Pass()).Messages(brief) {
			assert.ErrorIs(t, err, context.DeadlineExceeded)
		}
	})
}
