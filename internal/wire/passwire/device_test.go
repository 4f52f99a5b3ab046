package passwire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzDevicePass(f *testing.F) {
	for _, seed := range []string{"sotto-pass.device.482193745", "sotto-pass.device.0482193745", "482193745"} {
		f.Add(seed)
	}
	f.Add(`{"number":482193745}`)
	f.Fuzz(func(t *testing.T, text string) {
		if number := DeviceNumber(text); number != 0 {
			require.Equal(t, text, DeviceToken(number))
			require.True(t, IsPass(text))
		}
		number, err := DecodeDeviceNumber([]byte(text))
		if err == nil {
			require.Equal(t, number, DeviceNumber(DeviceToken(number)))
		}
	})
}
