package client

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

const keptAddress = "wss://relay.example"

// storingConfig returns the configuration of a Client with a Store and an Address.
func storingConfig(r *rig) *Config {
	return &Config{
		Identity: testenv.NumberedIdentity(1), Dial: r.dial, Address: keptAddress, Store: inbox.NewMemoryState(nil),
		Logger: slog.New(slog.DiscardHandler),
	}
}

// visit logs in once.
func visit(t *testing.T, config *Config) error {
	c, err := New(t.Context(), config)
	if err != nil {
		return err
	}
	return c.Close()
}

func TestStoreKeepsTheRelaysKey(t *testing.T) {
	otherRelay := testenv.NumberedIdentity(relaySeed + 1)
	unchanged := func(*Config) {}
	for name, c := range map[string]struct {
		inMemory      bool
		before, after func(*Config)
		refuses       bool
	}{
		"by default":       {before: unchanged, after: unchanged, refuses: true},
		"another spelling": {before: unchanged, after: func(c *Config) { c.Address = "WSS://Relay.example:443/" }, refuses: true},
		"one of Relays": {refuses: true, after: unchanged, before: func(c *Config) {
			c.Relays = []Relay{{Address: keptAddress, Dial: c.Dial}}
			c.Dial = nil
			c.Address = ""
		}},
		"a relay in memory": {inMemory: true, before: unchanged, after: unchanged},
		"no Address":        {before: func(c *Config) { c.Address = "" }, after: unchanged},
		"another Address":   {before: unchanged, after: func(c *Config) { c.Address = "wss://other.example" }},
		"Relay wins":        {before: unchanged, after: func(c *Config) { c.Relay = new(otherRelay.Public()) }},
		"Trust wins":        {before: unchanged, after: func(c *Config) { c.Trust = new(handshake.MemoryTrust) }},
	} {
		bubble(t, func(t *testing.T, r *rig) {
			r.dialect.Durable = !c.inMemory
			config := storingConfig(r)
			c.before(config)
			require.NoError(t, visit(t, config), name)
			require.NoError(t, visit(t, config), name)
			r.dialect.Identity = otherRelay
			r.dialect.Durable = false // this must not let an impostor in
			c.after(config)
			if c.refuses {
				err := visit(t, config)
				require.ErrorAs(t, err, new(*handshake.KeyMismatchError), name)
				require.ErrorContains(t, err, "client.ForgetRelay", name)
				require.NoError(t, ForgetRelay(t.Context(), config, keptAddress+"/"), name)
			}
			require.NoError(t, visit(t, config), name)
		})
	}
}

func TestStoreKeepsTheKeyOfARedirect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).start()
		r.dialect.Durable = true
		home := &fakeRelay{t: t, seed: relaySeed + 1, script: func(c *fakeConn) {
			away := frame.GoAway{Address: keptAddress}
			c.write(&frame.Brep{Type: frame.TypeGoAway, Payload: away.Append(nil)})
		}}
		config := storingConfig(r)
		c, err := home.client(func(c *Config) {
			c.Store = config.Store
			c.Others = map[string]Other{keptAddress: {Dial: r.dial}}
		})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.NoError(t, c.Close())
		r.dialect.Identity = testenv.NumberedIdentity(relaySeed + 2)
		require.ErrorAs(t, visit(t, config), new(*handshake.KeyMismatchError))
	})
}

func TestUnknownRecordOfARelayIsNoFirstContact(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.dialect.Durable = true
		config := storingConfig(r)
		require.NoError(t, visit(t, config))
		bucket, key := "client/relays/"+config.Identity.Public().String(), r.dialect.Identity.Public()
		value, _, err := config.Store.Get(t.Context(), bucket, keptAddress)
		require.NoError(t, err)
		require.Equal(t, append([]byte{1}, key[:]...), value)

		require.NoError(t, config.Store.Put(t.Context(), bucket, keptAddress, append([]byte{2}, key[:]...)))
		for range 2 { // the record is kept, so the second attempt fails too
			err = visit(t, config)
			require.ErrorIs(t, err, store.ErrRecord)
			require.ErrorContains(t, err, "client.ForgetRelay")
		}
		require.NoError(t, ForgetRelay(t.Context(), config, keptAddress))
		require.NoError(t, visit(t, config))
		require.ErrorContains(t, ForgetRelay(t.Context(), &Config{}, keptAddress), "Config.Store")
	})
}
