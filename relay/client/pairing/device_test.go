package pairing

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func agree(context.Context, Question) (bool, error)   { return true, nil }
func decline(context.Context, Question) (bool, error) { return false, nil }

// hesitate agrees only when it is too late.
func hesitate(ctx context.Context, _ Question) (bool, error) {
	<-ctx.Done()
	return true, nil
}

func offer(t *testing.T, p *relaytest.Peer, confirm Confirm) (Code, <-chan error) {
	o, err := OfferIdentity(p.Client, nil)
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- o.HandOver(t.Context(), confirm) }()
	return o.Code(), done
}

func receive(t *testing.T, p *relaytest.Peer, code Code, confirm Confirm) (stored *crypto.Identity, _ error) {
	err := ReceiveIdentity(t.Context(), p.Client, code, confirm, func(id *crypto.Identity) error {
		stored = id
		return nil
	}, nil)
	return stored, err
}

func TestLinkingMovesTheIdentity(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		var earlier string
		for range 2 { // each key offers once, so the dialer has both roles
			p.Alice, p.Bob = p.Bob, p.Alice
			var atOld, atNew Question
			slowly := func(q *Question) Confirm {
				return func(_ context.Context, asked Question) (bool, error) {
					*q = asked
					time.Sleep(5 * time.Minute)
					return true, nil
				}
			}
			code, old := offer(t, p.Alice, slowly(&atOld))
			id, err := receive(t, p.Bob, code, slowly(&atNew))
			require.NoError(t, err)
			require.NoError(t, <-old)
			assert.Equal(t, crypto.FormatIdentity(extension.PartsOf(p.Alice.Client).Identity), crypto.FormatIdentity(id))
			assert.Len(t, strings.Fields(atOld.Words), 6)
			assert.Equal(t, Question{atOld.Words, receiveWarning, p.Alice.Key()}, atNew)
			assert.Contains(t, atOld.Warning, "for good")
			assert.NotEqual(t, earlier, atOld.Words)
			earlier = atOld.Words
		}
	})
}

func TestLinkingNeedsBothUsers(t *testing.T) {
	broken := errors.New("no screen")
	fail := func(context.Context, Question) (bool, error) { return true, broken }
	for name, c := range map[string]struct {
		old, fresh       Confirm
		oldErr, freshErr error
	}{
		"the old device declines":       {decline, agree, ErrDeclined, ErrPeerDeclined},
		"the new device declines":       {agree, decline, ErrPeerDeclined, ErrDeclined},
		"the new device is interrupted": {decline, hesitate, ErrDeclined, ErrPeerDeclined},
		"the old device is interrupted": {hesitate, decline, ErrPeerDeclined, ErrDeclined},
		"the old device cannot ask":     {fail, agree, broken, channel.ErrAborted},
	} {
		t.Run(name, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *relaytest.Pair) {
				began := time.Now()
				code, old := offer(t, p.Alice, c.old)
				id, err := receive(t, p.Bob, code, c.fresh)
				assert.Nil(t, id)
				assert.ErrorIs(t, err, c.freshErr)
				assert.ErrorIs(t, <-old, c.oldErr)
				assert.Less(t, time.Since(began), time.Second)
			})
		})
	}
}

func TestLinkingWithAWrongCodeAsksNobody(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		never := func(context.Context, Question) (bool, error) { return false, errors.New("asked") }
		code, old := offer(t, p.Alice, never)
		code.words[0] += "x"
		_, err := receive(t, p.Bob, code, never)
		assert.ErrorIs(t, err, ErrWrongCode)
		assert.ErrorIs(t, <-old, ErrWrongCode)
	})
}

func TestOtherPurposesMoveNoIdentity(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		code, old := offer(t, p.Alice, agree)
		assert.Equal(t, &PurposeError{PurposeDevice}, (<-join(t, p.Bob, code, &Options{Purpose: PurposeContact})).err)
		_, err := receive(t, p.Bob, code, agree)
		require.NoError(t, err, "the code is still valid")
		require.NoError(t, <-old)

		code, _ = invite(t, p.Alice, &Options{Purpose: "share"})
		_, err = receive(t, p.Bob, code, agree)
		assert.Equal(t, &PurposeError{"share"}, err)

		_, err = OfferIdentity(p.Alice.Client, &Options{Purpose: PurposeContact})
		assert.ErrorContains(t, err, "Purpose must be empty")
		_, err = receive(t, p.Bob, code, nil)
		assert.ErrorContains(t, err, "asks the user")
	})
}

func TestIdentityWaitsForAccept(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		code, old := offer(t, p.Alice, agree)
		r := <-join(t, p.Bob, code, &Options{Purpose: PurposeDevice})
		require.NoError(t, r.err)
		message, err := r.ch.Receive(t.Context())
		assert.Nil(t, message)
		assert.ErrorIs(t, err, channel.ErrAborted)
		assert.ErrorIs(t, <-old, channel.ErrTimeout)
	})
}

func TestNewDeviceTakesNoPlantedIdentity(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		own := crypto.FormatIdentity(extension.PartsOf(p.Alice.Client).Identity)
		for _, c := range []struct {
			text    string
			confirm Confirm
			want    string
		}{
			{own, decline, "declined on this device"},
			{crypto.FormatIdentity(testenv.Identity(t)), agree, "another identity than its own"},
			{own[:len(own)-2], agree, "invalid identity"},
		} {
			code, inviter := invite(t, p.Alice, &Options{Purpose: PurposeDevice})
			go func() {
				r := <-inviter
				assert.NoError(t, r.ch.Send(t.Context(), append([]byte{kindIdentity}, c.text...)))
			}()
			id, err := receive(t, p.Bob, code, func(ctx context.Context, q Question) (bool, error) {
				synctest.Wait()
				return c.confirm(ctx, q)
			})
			assert.Nil(t, id)
			assert.ErrorContains(t, err, c.want)
		}
	})
}

func TestOldDeviceSucceedsOnlyOnceTheIdentityIsStored(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		full := errors.New("the disk is full")
		code, old := offer(t, p.Alice, agree)
		fail := func(*crypto.Identity) error { return full }
		assert.Equal(t, full, ReceiveIdentity(t.Context(), p.Bob.Client, code, agree, fail, nil))
		assert.ErrorIs(t, <-old, ErrUnconfirmed)

		code, old = offer(t, p.Alice, agree)
		disconnect := func(*crypto.Identity) error { return p.Bob.Close() }
		assert.NoError(t, ReceiveIdentity(t.Context(), p.Bob.Client, code, agree, disconnect, nil))
		assert.ErrorIs(t, <-old, ErrUnconfirmed, "the connection has ended before the report")
	})
}

func TestLinkingEndsWithTheOldDevice(t *testing.T) {
	inPair(t, func(t *testing.T, p *relaytest.Pair) {
		code, old := offer(t, p.Alice, func(context.Context, Question) (bool, error) {
			synctest.Wait()
			return true, p.Alice.Close()
		})
		id, err := receive(t, p.Bob, code, agree)
		assert.Nil(t, id)
		assert.Error(t, err)
		err = <-old
		assert.Error(t, err)
		assert.NotErrorIs(t, err, ErrUnconfirmed)
	})
}

func FuzzIdentity(f *testing.F) {
	id, err := crypto.IdentityFromSeed([]byte(strings.Repeat("s", 32)))
	require.NoError(f, err)
	f.Add(crypto.FormatIdentity(id))
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := decodeIdentity(text, id.Public()); err == nil {
			require.Equal(t, id.Public(), got.Public())
			require.Equal(t, text, crypto.FormatIdentity(got))
		}
	})
}
