package cards

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

var contact = crypto.PublicKey{1}

// inDirectory runs f in simulated time with a Directory that is online. The test plays the relay through requests.
func inDirectory(t *testing.T, f func(t *testing.T, d *Directory, requests *request.Table)) {
	synctest.Test(t, func(t *testing.T) {
		requests := request.NewTable()
		requests.Connect()
		defer requests.Close(errors.New("the test has ended"))
		f(t, NewDirectory(requests, func() int64 { return 0 }, func() int { return 0 }), requests)
	})
}

// answerNext settles the next request, with the given refusal if that is not nil.
func answerNext(t *testing.T, requests *request.Table, payload string, refusal error) {
	if call, err := requests.Next(t.Context()); assert.NoError(t, err) {
		requests.Settle(call.Number, &frame.Response{Payload: []byte(payload)}, refusal)
	}
}

func TestGetCardInterpretsTheAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		payload string
		refusal error
		card    []byte
		err     error
	}{
		"card":           {payload: `{"card":"AQI="}`, card: []byte{1, 2}},
		"malformed":      {payload: `{"card":"AQI=","legacy":1}`},
		"legacy contact": {payload: `{"legacy":true}`, err: e2ee.ErrLegacyRecipient},
		"legacy relay":   {refusal: request.ErrLegacySession, err: e2ee.ErrNoCard},
		"not found":      {refusal: request.Refusal(frame.CodeNotFound), err: e2ee.ErrNoCard},
		"other refusal":  {refusal: request.Refusal(frame.CodeDenied), err: request.Refusal(frame.CodeDenied)},
	} {
		inDirectory(t, func(t *testing.T, d *Directory, requests *request.Table) {
			go answerNext(t, requests, c.payload, c.refusal)
			card, err := d.GetCard(t.Context(), contact)
			assert.Equal(t, c.card, card, name)
			assert.Equal(t, c.err, err, name)
		})
	}
}

func TestLookupOutlastsItsCaller(t *testing.T) {
	inDirectory(t, func(t *testing.T, d *Directory, requests *request.Table) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := d.GetCard(ctx, contact)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		first, err := requests.Next(t.Context())
		require.NoError(t, err)
		time.AfterFunc(idlePatience/2, func() {
			requests.Settle(first.Number, &frame.Response{Payload: []byte(`{"card":"AQI="}`)}, nil)
		})
		card, err := d.GetCard(t.Context(), contact)
		require.NoError(t, err)
		assert.Equal(t, []byte{1, 2}, card, "the second call gets the answer to the first request")
	})
}
