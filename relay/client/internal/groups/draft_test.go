package groups

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

func TestEpochsAheadOfTheTime(t *testing.T) {
	owner, now := keyNumber(1), int64(1_800_000_000)
	env := Env{Now: now * second, RelayNow: now * second, Relay: crypto.PublicKey{255}}
	remove := func(ahead int64, isAutomatic bool) error {
		s := &State{Owner: owner, Roster: &roster.Roster{Admins: roster.Admins{Owner: owner, Serial: 1}, Epoch: uint32(now + ahead/second)}}
		_, err := draft(s, owner, groupID, change{rekey: true, hosted: true, isAutomatic: isAutomatic}, env)
		return err
	}
	require.NoError(t, remove(day, true))
	require.Error(t, remove(day+30*minute, true), "an admin that causes repairs must leave the owner some epochs")
	require.NoError(t, remove(day+30*minute, false))
	require.ErrorContains(t, remove(365*day, false), "a clock that showed 2028-01-15")
}
