package serve

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
)

// storeWith opens the store of a process with 128 MiB of memory. The function it returns
// stores 3 MB messages until one is refused.
func storeWith(t *testing.T, data string, settings ...string) (fill func(from string) (int, relay.Code)) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(128 << 20))
	l, err := ParseLimits("on", settings)
	require.NoError(t, err)
	s := &Service{Options: Options{Data: data, Memory: data == "", Log: slog.New(slog.DiscardHandler)}, limits: l}
	res, err := s.openResources(t.Context())
	require.NoError(t, err)
	srv := &relay.Server{Inbox: res.store.Inbox(), State: res.store.State(), Limits: l.Relay}
	t.Cleanup(func() { _, _ = srv.Close(), res.close() })
	return func(from string) (int, relay.Code) {
		m := &relay.Message{From: relay.Address{Name: from}, To: relay.Address{Name: "away"}, Data: make([]byte, 3e6)}
		for n := 0; ; n++ {
			o, err := srv.Deliver(t.Context(), brep.Dialect{}, m)
			require.NoError(t, err)
			if o.Status != relay.Stored {
				return n, o.Code
			}
		}
	}
}

func TestSenderShare(t *testing.T) {
	for setting, want := range map[string]int{"brep-rate=1": 11, "brep-inbox-bytes=13000000": 2, "brep-inbox-sender-bytes=1": 1} {
		fill := storeWith(t, "", setting)
		n, code := fill("stranger")
		assert.Equal(t, want, n, setting)
		assert.Equal(t, relay.CodeQuota, code, setting)
		n, _ = fill("friend")
		assert.Positive(t, n, setting)
	}
}

func TestStoreCaps(t *testing.T) {
	for _, c := range []struct {
		data, setting string
		want          int
	}{
		{"", "brep-inbox-bytes=200000000", 14}, // a third of the memory
		{"", "store-bytes=7000000", 2},
		{t.TempDir(), "store-bytes=7000000", 2},
		{t.TempDir(), "store-messages=1", 1},
		{t.TempDir(), "store-reserve-bytes=1000000000000000000", 0},
	} {
		n, code := storeWith(t, c.data, c.setting)("sender")
		assert.Equal(t, c.want, n, c.setting)
		assert.Equal(t, relay.CodeStorageFull, code, c.setting)
	}
}

func TestRelayIdentityModes(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	file := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, testenv.Identity(t).Save(file))
	for mode, accepted := range map[os.FileMode]bool{0o440: true, 0o660: true, 0o644: false} {
		require.NoError(t, os.Chmod(file, mode))
		var log bytes.Buffer
		s := &Service{Options: Options{Identity: file, Log: slog.New(slog.NewTextHandler(&log, nil))}}
		_, err := s.loadIdentity(t.Context())
		assert.Equal(t, accepted, err == nil, mode)
		assert.Equal(t, accepted, strings.Contains(log.String(), "WARN"), mode)
	}
}
