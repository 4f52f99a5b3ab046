package store

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/wire/pushwire"
)

// PushBucket has one record once the device has subscribed to pushes: 01 ‖ its id 16 ‖ SHA-256 of its latest endpoint.
const PushBucket = "client/push/"

const (
	deviceKey     = "device"
	deviceVersion = 1
)

// A Device holds what tells a device's push subscription from those of the identity's other devices.
type Device struct {
	bucket *bucket

	writing sync.Mutex
	sender  atomic.Pointer[pushwire.Sender] // nil until the device has subscribed
}

// OpenDevice loads the record. It reports one that it cannot decode.
func (s *Store) OpenDevice(ctx context.Context) (*Device, error) {
	d := &Device{bucket: s.bucket(PushBucket)}
	value, found, err := s.State.Get(ctx, d.bucket.name, deviceKey)
	if err != nil {
		return nil, wrap(err)
	}
	if found {
		sender, err := decodeDevice(value)
		if err != nil {
			d.bucket.report(err)
		}
		d.sender.Store(&sender)
	}
	return d, nil
}

func decodeDevice(value []byte) (pushwire.Sender, error) {
	const hashOffset = 1 + pushwire.DeviceSize
	if len(value) != hashOffset+sha256.Size || value[0] != deviceVersion {
		return pushwire.Sender{}, ErrRecord
	}
	value = slices.Clone(value)
	return pushwire.Sender{Device: value[1:hashOffset], EndpointHash: value[hashOffset:]}, nil
}

// Sender returns the device's id and the hash of its endpoint. Both are nil if it has never subscribed, or d is nil.
func (d *Device) Sender() pushwire.Sender {
	if d == nil || d.sender.Load() == nil {
		return pushwire.Sender{}
	}
	return *d.sender.Load()
}

// SetEndpoint records the device's endpoint, and returns its id, which it makes at first.
func (d *Device) SetEndpoint(ctx context.Context, endpoint string) (id []byte, _ error) {
	d.writing.Lock()
	defer d.writing.Unlock()
	old, found, err := d.bucket.state.Get(ctx, d.bucket.name, deviceKey) // another process may have written it
	if err != nil {
		return nil, wrap(err)
	}
	var sender pushwire.Sender
	if found {
		sender, err = decodeDevice(old)
		if err != nil {
			return nil, err
		}
	} else {
		sender.Device = make([]byte, pushwire.DeviceSize)
		_, _ = rand.Read(sender.Device) // never fails
	}
	hash := sha256.Sum256([]byte(endpoint))
	sender.EndpointHash = hash[:]
	value := slices.Concat([]byte{deviceVersion}, sender.Device, sender.EndpointHash)
	if !slices.Equal(value, old) {
		if err := d.bucket.state.Put(ctx, d.bucket.name, deviceKey, value); err != nil {
			return nil, wrap(err)
		}
	}
	d.sender.Store(&sender)
	return sender.Device, nil
}
