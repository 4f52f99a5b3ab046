package roster

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

var owner, admin, member = testenv.NumberedIdentity(1), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)

func draft() Roster {
	return Roster{
		Admins: SignAdmins(owner, crypto.GroupID{9}, 1, []crypto.PublicKey{admin.Public()}),
		Serial: 5, Epoch: 7, Relay: crypto.PublicKey{1}, KeyBlock: []byte("keys"),
		Members: []Member{{admin.Public(), 1}, {member.Public(), 7}},
	}
}

func signed(t testing.TB, change func(*Roster)) *Roster {
	r := draft()
	change(&r)
	result, err := Sign(admin, r)
	require.NoError(t, err)
	return result
}

func TestWhoMaySign(t *testing.T) {
	_, err := Sign(member, draft())
	assert.ErrorIs(t, err, ErrSignature)

	promoted := draft()
	promoted.Admins.Keys = []crypto.PublicKey{member.Public()}
	_, err = Sign(member, promoted)
	assert.ErrorIs(t, err, ErrSignature)

	withoutAdmin := draft()
	withoutAdmin.Members = withoutAdmin.Members[1:]
	_, err = Sign(admin, withoutAdmin)
	assert.ErrorIs(t, err, ErrMalformed)
}

func TestEveryByteIsSigned(t *testing.T) {
	r := signed(t, func(*Roster) {})
	whole := slices.Concat(r.Encoded, r.KeyBlock)
	for i := range whole {
		whole[i] ^= 1
		_, err := Parse(whole)
		require.Error(t, err, "byte %d", i)
		whole[i] ^= 1
	}
	alone, err := Parse(r.Encoded)
	require.NoError(t, err)
	assert.Equal(t, r.ID, alone.ID)
	assert.True(t, alone.Has(owner.Public()) && alone.Has(member.Public()) && !alone.Has(crypto.PublicKey{}))
}

func TestReplaces(t *testing.T) {
	old := signed(t, func(*Roster) {})
	for name, c := range map[string]struct {
		change          func(*Roster)
		plain, asRepair bool
	}{
		"successor":  {func(r *Roster) { r.Serial, r.Previous = 6, old.ID }, true, true},
		"fork":       {func(r *Roster) { r.Serial = 6 }, false, false},
		"same order": {func(r *Roster) { r.Previous = old.ID }, false, false},
		"older":      {func(r *Roster) { r.Serial = 2 }, false, false},
		"two ahead":  {func(r *Roster) { r.Serial = 7 }, false, true},
		"new admins": {func(r *Roster) { r.Serial, r.Admins = 1, SignAdmins(owner, r.Admins.Group, 2, r.Admins.Keys) }, false, true},
	} {
		r := signed(t, c.change)
		assert.Equal(t, c.plain, r.Replaces(old, false), name)
		assert.Equal(t, c.asRepair, r.Replaces(old, true), name)
	}
}

func TestEpochMayBeADayAhead(t *testing.T) {
	r := signed(t, func(r *Roster) { r.Epoch = 100_000 + 86_400 })
	assert.NoError(t, r.CheckEpoch(time.Unix(100_000, 0)))
	assert.ErrorIs(t, r.CheckEpoch(time.Unix(99_999, 0)), ErrEpoch)
}

func TestOwnerCanExceedAnyEpochOfAnAdmin(t *testing.T) {
	d := draft()
	d.Epoch = 100_000 + 25*3600
	r, err := Sign(owner, d)
	require.NoError(t, err)
	assert.NoError(t, r.CheckEpoch(time.Unix(100_000, 0)))
	assert.ErrorIs(t, r.CheckEpoch(time.Unix(99_999, 0)), ErrEpoch)
}

func FuzzParse(f *testing.F) {
	r := signed(f, func(*Roster) {})
	f.Add(slices.Concat(r.Encoded, r.KeyBlock))
	f.Fuzz(func(t *testing.T, b []byte) {
		if parsed, err := Parse(b); err == nil {
			require.Equal(t, r.ID, parsed.ID, "a forged roster was accepted")
		}
	})
}
