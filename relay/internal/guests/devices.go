package guests

import (
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/reason"
)

// This file keeps the passes with which a new device meets an old one (spec guests.md, "Linking a device").

// DeviceBucket has a DevicePass under the decimal number of each code.
const DeviceBucket = "device-passes-v1"

const (
	deviceLifetime = 10 * time.Minute

	// maxDevicePasses is the limit for one sponsor, whose token admits any number of keys.
	maxDevicePasses = 64

	// A new device may be faster than the request that registers its pass, or than the news of it in a cluster.
	deviceWait = time.Second
	devicePoll = 50 * time.Millisecond
)

const (
	// ErrNoDevicePass is why a new device is not admitted.
	ErrNoDevicePass Refusal = reason.DeviceCodePrefix + "is unknown or has ended; check its number, or make a new code"

	// ErrDevicePassLimit is why a device pass is not registered.
	ErrDevicePassLimit Refusal = "too many devices are being linked at once; try again with a new code in ten minutes"
)

// A DevicePass is what is stored of a code that links a device.
type DevicePass struct {
	Format  int    `json:"v"`
	Maker   []byte `json:"maker"`
	Sponsor string `json:"sponsor,omitempty"` // empty if the maker is a guest
	Expires int64  `json:"expires"`           // Unix time
}

func (p DevicePass) hasExpired(now time.Time) bool { return now.Unix() >= p.Expires }

func decodeDevicePass(value []byte) (p DevicePass, err error) {
	err = json.Unmarshal(value, &p)
	if err != nil || p.Format != format || len(p.Maker) != len(Key{}) {
		return DevicePass{}, errRecord
	}
	return p, nil
}

func deviceID(number uint32) string { return strconv.Itoa(int(number)) }

// setDevicePass replaces a device pass, or deletes it if p is zero.
func (l *list) setDevicePass(id string, p DevicePass) {
	if p.Format == 0 {
		delete(l.devices, id)
		return
	}
	l.devices[id] = p
}

// displacedBy returns the device passes that must be deleted before p is stored: those that have expired, and the
// earlier one of its maker. The error is ErrDevicePassLimit.
func (l *list) displacedBy(id string, p DevicePass, now time.Time) (ids []string, err error) {
	ofSponsor := 0
	for otherID, other := range l.devices {
		switch {
		case other.hasExpired(now) || Key(other.Maker) == Key(p.Maker):
			ids = append(ids, otherID)
		case otherID == id:
			return nil, ErrDevicePassLimit
		case p.Sponsor != "" && other.Sponsor == p.Sponsor:
			ofSponsor++
		}
	}
	if ofSponsor >= maxDevicePasses {
		return nil, ErrDevicePassLimit
	}
	return ids, nil
}

func (l *list) expiredDevicePasses(now time.Time) (ids []string) {
	for id, p := range l.devices {
		if p.hasExpired(now) {
			ids = append(ids, id)
		}
	}
	return ids
}

// DevicePass returns the pass of the code with a number. The error is ErrNoDevicePass or ErrNotLoaded.
func (t *Table) DevicePass(number uint32) (DevicePass, error) {
	return view(t, func(l *list, now time.Time) (DevicePass, error) {
		p, ok := l.devices[deviceID(number)]
		if !ok || p.hasExpired(now) {
			return DevicePass{}, ErrNoDevicePass
		}
		return p, nil
	})
}

// AwaitDevicePass gives a pass that is not known yet a moment to arrive.
func (t *Table) AwaitDevicePass(ctx context.Context, number uint32) {
	ctx, cancel := context.WithTimeout(ctx, deviceWait)
	defer cancel()
	for {
		_, err := t.DevicePass(number)
		if err != ErrNoDevicePass {
			return
		}
		if !retry.Sleep(ctx, devicePoll) {
			return
		}
	}
}

// PutDevicePass registers a device pass in place of the maker's earlier one. The error is ErrDevicePassLimit or one of
// the State.
func (t *Table) PutDevicePass(ctx context.Context, number uint32, maker Key, sponsor string) error {
	return t.change(ctx, func(ctx context.Context) error {
		known, err := t.DevicePass(number)
		if err == nil && Key(known.Maker) == maker { // a request that was repeated after a reconnect
			return nil
		}
		id := deviceID(number)
		p := DevicePass{Format: format, Maker: maker[:], Sponsor: sponsor, Expires: time.Now().Add(deviceLifetime).Unix()}
		displaced, err := view(t, func(l *list, now time.Time) ([]string, error) { return l.displacedBy(id, p, now) })
		if err == nil {
			err = t.deleteDevicePasses(ctx, displaced)
		}
		if err != nil {
			return err
		}
		return t.write(ctx, DeviceBucket, id, p)
	})
}

// DeleteDevicePass ends a device pass, if it is the maker's.
func (t *Table) DeleteDevicePass(ctx context.Context, number uint32, maker Key) error {
	return t.change(ctx, func(ctx context.Context) error {
		p, err := t.DevicePass(number)
		switch {
		case err == ErrNotLoaded:
			return err
		case err != nil || Key(p.Maker) != maker:
			return nil
		}
		return t.write(ctx, DeviceBucket, deviceID(number), nil)
	})
}

func (t *Table) deleteDevicePasses(ctx context.Context, ids []string) error {
	for _, id := range ids {
		err := t.write(ctx, DeviceBucket, id, nil)
		if err != nil {
			return err
		}
	}
	return nil
}
