package cards

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
)

// A Former keeps the record through which the devices of a shared identity get the keys of the cards that were published
// before the identity became shared (spec records.md, "Former cards"). It is safe for concurrent use.
type Former struct{ cfg *Config }

// NewFormer returns a Former, and gives the Keyring the keys in the device's copy of the record.
func NewFormer(cfg *Config) *Former {
	f := &Former{cfg}
	f.Load()
	return f
}

// Share puts this device's keys into the record, if the identity is shared.
func (f *Former) Share(ctx context.Context) error {
	if !f.cfg.Mode.Shared {
		return nil
	}
	if err := f.update(ctx, f.cfg.Keys.ShareFormer); err != nil {
		return fmt.Errorf("client: cannot give the keys of former cards to the identity's other devices: %w", err)
	}
	return nil
}

// Prune removes obsolete keys from the record. The letters that have waited at the relay must have arrived.
func (f *Former) Prune(ctx context.Context) {
	if err := f.update(ctx, f.cfg.Keys.PruneFormer); err != nil && ctx.Err() == nil {
		f.cfg.Logger.Warn("client: cannot remove the obsolete keys of former cards from the relay", "err", err)
	}
}

// update applies change to the record. It makes no request unless change affects the device's copy of the record.
func (f *Former) update(ctx context.Context, change func([]byte) ([]byte, error)) error {
	cached := f.cfg.Records.Cached(e2ee.FormerRecord)
	changed, err := change(cached)
	if err != nil || bytes.Equal(changed, cached) {
		return err
	}
	err = f.cfg.Records.Update(ctx, e2ee.FormerRecord, change)
	if errors.Is(err, records.ErrUnsupported) {
		return nil
	}
	return err
}

// fetch gives the Keyring the keys in the relay's record. It runs on the goroutine that reads frames, so that no letter
// overtakes the letter that needs a key.
func (f *Former) fetch(frames *connection.Reader) error {
	body, dataOf := f.cfg.Records.Peek(e2ee.FormerRecord)
	call, err := f.cfg.Requests.Post(body, nil)
	if err != nil {
		return err
	}
	defer f.cfg.Requests.Withdraw(call)
	response, err := frames.AwaitResponse(call)
	if err == nil {
		f.add(dataOf(response.Payload))
	}
	return err
}

// awaitKey waits until the device's copy of the record has a key. It returns false if ctx is done first.
func (f *Former) awaitKey(ctx context.Context, id crypto.KeyID) bool {
	for {
		copies, changed := f.cfg.Records.Watch(e2ee.FormerRecord)
		f.add(copies[e2ee.FormerRecord])
		if f.cfg.Keys.HasFormer(id) {
			return true
		}
		if chans.Await(ctx, changed) != nil {
			return false
		}
	}
}

// Load gives the Keyring the keys in the device's copy of the record.
func (f *Former) Load() { f.add(f.cfg.Records.Cached(e2ee.FormerRecord)) }

func (f *Former) add(record []byte) {
	if err := f.cfg.Keys.AddFormer(record); err != nil {
		f.cfg.Logger.Warn("client: cannot use the keys of former cards", "err", err)
	}
}
