package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// formerCards keeps the record through which the devices of a shared identity get the keys of the cards that were published
// before the identity became shared (spec records.md, "Former cards"). It is safe for concurrent use.
type formerCards struct {
	cfg      *Config
	keys     *e2ee.Keyring
	records  *records.Table
	requests *request.Table
}

// share puts this device's keys into the record, if the identity is shared.
func (f *formerCards) share(ctx context.Context) error {
	if !f.cfg.SharedIdentity {
		return nil
	}
	if err := f.update(ctx, f.keys.ShareFormer); err != nil {
		return fmt.Errorf("client: cannot give the keys of former cards to the identity's other devices: %w", err)
	}
	return nil
}

// prune removes obsolete keys from the record. The letters that have waited at the relay must have arrived.
func (f *formerCards) prune(ctx context.Context) {
	if err := f.update(ctx, f.keys.PruneFormer); err != nil && ctx.Err() == nil {
		f.cfg.Logger.Warn("client: cannot remove the obsolete keys of former cards from the relay", "err", err)
	}
}

// update makes no request unless change affects the device's copy of the record.
func (f *formerCards) update(ctx context.Context, change func([]byte) ([]byte, error)) error {
	cached := f.records.Cached(e2ee.FormerRecord)
	changed, err := change(cached)
	if err != nil || bytes.Equal(changed, cached) {
		return err
	}
	err = f.records.Update(ctx, e2ee.FormerRecord, change)
	if errors.Is(err, records.ErrUnsupported) {
		return nil
	}
	return err
}

// fetch gives the Keyring the keys in the relay's record. It runs on the goroutine that reads frames, so that no letter
// overtakes the letter that needs a key.
func (f *formerCards) fetch(frames *frameReader) error {
	body, dataOf := f.records.Peek(e2ee.FormerRecord)
	call, err := f.requests.Post(body, nil)
	if err != nil {
		return err
	}
	defer f.requests.Withdraw(call)
	response, err := frames.awaitResponse(call)
	if err == nil {
		f.add(dataOf(response.Payload))
	}
	return err
}

// awaitKey waits until the device's copy of the record has a key. It returns false if ctx is done first.
func (f *formerCards) awaitKey(ctx context.Context, id crypto.KeyID) bool {
	for {
		copies, changed := f.records.Watch(e2ee.FormerRecord)
		f.add(copies[e2ee.FormerRecord])
		if f.keys.HasFormer(id) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// load gives the Keyring the keys in the device's copy of the record.
func (f *formerCards) load() { f.add(f.records.Cached(e2ee.FormerRecord)) }

func (f *formerCards) add(record []byte) {
	if err := f.keys.AddFormer(record); err != nil {
		f.cfg.Logger.Warn("client: cannot use the keys of former cards", "err", err)
	}
}
