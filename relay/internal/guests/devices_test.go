package guests

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDevicePassesAreBounded(t *testing.T) {
	l := newList(1)
	now := time.Unix(1000, 0)
	passOf := func(maker byte, sponsor string) DevicePass {
		key := Key{maker}
		return DevicePass{Format: format, Maker: key[:], Sponsor: sponsor, Expires: now.Add(deviceLifetime).Unix()}
	}
	for i := range maxDevicePasses {
		l.setDevicePass(deviceID(uint32(i)), passOf(byte(i), "ann"))
	}

	_, err := l.displacedBy("new", passOf(200, "ann"), now)
	assert.Equal(t, ErrDevicePassLimit, err, "another key of the sponsor")
	_, err = l.displacedBy("7", passOf(200, "bob"), now)
	assert.Equal(t, ErrDevicePassLimit, err, "another maker's number")

	displaced, err := l.displacedBy("new", passOf(7, "ann"), now)
	require.NoError(t, err)
	assert.Equal(t, []string{"7"}, displaced)

	displaced, err = l.displacedBy("new", passOf(200, "ann"), now.Add(deviceLifetime))
	require.NoError(t, err)
	assert.Len(t, displaced, maxDevicePasses)
}

func FuzzDevicePass(f *testing.F) {
	seed, _ := json.Marshal(DevicePass{Format: format, Maker: make([]byte, 32), Expires: 1})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, value []byte) {
		p, err := decodeDevicePass(value)
		if err == nil {
			require.Len(t, p.Maker, len(Key{}))
		}
	})
}
