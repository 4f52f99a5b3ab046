package curve

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/sha512"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"testing"

	"filippo.io/edwards25519"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/vectors"
)

type source struct{ *rand.ChaCha8 }

func newSource() source { return source{rand.NewChaCha8([32]byte{1})} }

func (r source) bytes(n int) []byte {
	b := make([]byte, n)
	_, _ = r.Read(b)
	return b
}

func (r source) scalar() *edwards25519.Scalar {
	s, _ := edwards25519.NewScalar().SetUniformBytes(r.bytes(64))
	return s
}

func unhex(t testing.TB, s string) []byte {
	b, err := hex.DecodeString(s)
	require.NoError(t, err)
	return b
}

// torsion returns the eight points of small order, beginning with the identity.
func torsion(t testing.TB) []*edwards25519.Point {
	g, err := new(edwards25519.Point).SetBytes(unhex(t, "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05"))
	require.NoError(t, err)
	points := []*edwards25519.Point{edwards25519.NewIdentityPoint()}
	for i := range 7 {
		points = append(points, new(edwards25519.Point).Add(points[i], g))
		require.Zero(t, points[i+1].Equal(points[0]))
	}
	return points
}

func TestTableMultiplies(t *testing.T) {
	r := newSource()
	of := func(n byte) *edwards25519.Scalar {
		s, _ := edwards25519.NewScalar().SetCanonicalBytes((&[32]byte{n})[:])
		return s
	}
	scalars := []*edwards25519.Scalar{of(0), of(1), of(8), of(32), edwards25519.NewScalar().Negate(of(1))}
	for _, fill := range []string{"\xff", "\x88", "\x77", "\x20\x08\x82", "\xdf\xf7\x7d", "\x80", "\x7f", "\x80\x7f"} { // digits at which a carry begins
		b := bytes.Repeat([]byte(fill), 32)[:32]
		b[31] &= 0x0f
		s, err := edwards25519.NewScalar().SetCanonicalBytes(b)
		require.NoError(t, err)
		scalars = append(scalars, s)
	}
	for range 20 {
		scalars = append(scalars, r.scalar())
	}
	for _, low := range torsion(t)[:3] {
		p := new(edwards25519.Point).ScalarBaseMult(r.scalar())
		p.Add(p, low)
		for _, table := range []*table{newTable(p, large), newTable(p, small)} {
			for _, s := range scalars {
				got := edwards25519.NewIdentityPoint()
				table.addProduct(got, s)
				require.Equal(t, new(edwards25519.Point).ScalarMult(s, p).Bytes(), got.Bytes(), "scalar %x", s.Bytes())
			}
		}
	}
}

type signed struct{ msg, sig []byte }

// verifyAll compares Verify with crypto/ed25519, without and with each table for key. It returns how
// many of the signatures are valid.
func verifyAll(t *testing.T, key *[32]byte, all ...signed) (valid int) {
	t.Helper()
	defer useFreshCaches()()
	caches := []*cache{newCache(1, 1, func(*[32]byte) *table { return nil })}
	var p edwards25519.Point
	for _, width := range []int{small, large} {
		warm := newCache(1, 2, func(key *[32]byte) *table { return signerTable(key, width) })
		warm.count(key)
		warm.count(key)
		require.Equal(t, SetPoint(&p, key), warm.get(key) != nil)
		caches = append(caches, warm)
	}
	for _, c := range all {
		var want error
		switch {
		case !SetPoint(&p, key):
			want = ErrKey
		case !SetPoint(&p, (*[32]byte)(c.sig)) || !ed25519.Verify(key[:], c.msg, c.sig):
			want = ErrSignature
		default:
			valid++
		}
		for _, both := range caches {
			busiestSigners, otherSigners = both, both
			half := len(c.msg) / 2
			require.Equal(t, want, Verify(key, c.msg[:half], c.msg[half:], (*[64]byte)(c.sig)), "key %x, signature %x", key, c.sig)
			require.Equal(t, want != ErrKey, IsValid(key))
		}
	}
	return valid
}

func TestVerifyVectors(t *testing.T) {
	type edge struct {
		Name, Public, Message, Signature string
		Accept                           bool
	}
	t.Chdir("../..") // the vectors are those of package crypto
	for _, c := range vectors.Cases[edge](t, "ed25519_edge.json") {
		if key, sig := unhex(t, c.Public), unhex(t, c.Signature); len(key) == 32 && len(sig) == 64 {
			assert.Equal(t, c.Accept, verifyAll(t, (*[32]byte)(key), signed{unhex(t, c.Message), sig}) == 1, c.Name)
		}
	}
}

// With components of small order in the key or in R, a signature holds only if they cancel.
func TestVerifyMixedOrder(t *testing.T) {
	r := newSource()
	for _, keyLow := range torsion(t) {
		a := r.scalar()
		p := new(edwards25519.Point).ScalarBaseMult(a)
		key := p.Add(p, keyLow).Bytes()
		var all []signed
		for i, low := range slices.Repeat(torsion(t), 8) {
			nonce, msg := r.scalar(), r.bytes(i)
			if i < 16 {
				nonce = edwards25519.NewScalar() // R has a small order
			}
			R := p.Add(p.ScalarBaseMult(nonce), low).Bytes()
			digest := sha512.Sum512(slices.Concat(R, key, msg))
			k, _ := edwards25519.NewScalar().SetUniformBytes(digest[:])
			all = append(all, signed{msg, append(R, k.MultiplyAdd(k, a, nonce).Bytes()...)})
		}
		valid := verifyAll(t, (*[32]byte)(key), all...)
		assert.True(t, 0 < valid && valid < len(all)/2, "%d are valid", valid)
	}
}

func TestVerifyFlippedBits(t *testing.T) {
	private := ed25519.NewKeyFromSeed(newSource().bytes(32))
	msg := []byte("message")
	all := []signed{{msg, ed25519.Sign(private, msg)}}
	for bit := range 512 {
		sig := bytes.Clone(all[0].sig)
		sig[bit/8] ^= 1 << (bit % 8)
		all = append(all, signed{msg, sig})
	}
	assert.Equal(t, 1, verifyAll(t, (*[32]byte)(private[32:]), all...))
}

func TestExchangeAgreesWithECDH(t *testing.T) {
	r := newSource()
	var onCurve, others [][]byte
	for _, low := range torsion(t) {
		p := new(edwards25519.Point).ScalarBaseMult(r.scalar())
		onCurve = append(onCurve, p.Add(p, low).BytesMontgomery())
		assert.Nil(t, NewPeer((*[32]byte)(low.BytesMontgomery())))
	}
	for low := 0xeb; low <= 0xff; low++ { // from p-2 upwards, with the ignored bit set
		others = append(others, append([]byte{byte(low)}, bytes.Repeat([]byte{0xff}, 31)...))
	}
	for range 30 { // about half are on the twist
		others = append(others, r.bytes(32))
	}
	declined := 0
	for i, key := range slices.Concat(onCurve, others) {
		prepared := NewPeer((*[32]byte)(key))
		if prepared == nil {
			require.GreaterOrEqual(t, i, len(onCurve))
			declined++
			continue
		}
		peer, err := ecdh.X25519().NewPublicKey(key)
		require.NoError(t, err)
		for _, private := range [][]byte{make([]byte, 32), bytes.Repeat([]byte{0xff}, 32), r.bytes(32), r.bytes(32)} {
			own, err := ecdh.X25519().NewPrivateKey(private)
			require.NoError(t, err)
			want, err := own.ECDH(peer)
			require.NoError(t, err, "key %x", key)
			public, shared := prepared.exchange((*[32]byte)(private))
			require.Equal(t, own.PublicKey().Bytes(), public)
			require.Equal(t, want, shared, "key %x", key)
		}
	}
	assert.InDelta(t, len(others)/2, declined, 10)
}

func useFreshCaches() (restore func()) {
	busiest, others := busiestSigners, otherSigners
	busiestSigners = newCache(len(busiest.slots), busiest.uses, busiest.build)
	otherSigners = newCache(len(others.slots), others.uses, others.build)
	return func() { busiestSigners, otherSigners = busiest, others }
}

func newSigner(seed []byte) (key *[32]byte, sig *[64]byte) {
	private := ed25519.NewKeyFromSeed(seed)
	return (*[32]byte)(private[32:]), (*[64]byte)(ed25519.Sign(private, nil))
}

func TestOnlyValidSignaturesCount(t *testing.T) {
	defer useFreshCaches()()
	key, sig := newSigner(newSource().bytes(32))
	for range usesPerLargeTable {
		require.Error(t, Verify(key, nil, []byte("forged"), sig))
	}
	for n := range usesPerLargeTable {
		if n < usesPerSmallTable {
			require.Nil(t, findSigner(key))
		} else {
			require.Equal(t, small, findSigner(key).width)
		}
		require.NoError(t, Verify(key, nil, nil, sig))
	}
	assert.Equal(t, large, findSigner(key).width)
}

func TestManySignersGetSmallTables(t *testing.T) {
	defer useFreshCaches()()
	r := newSource()
	sigs := make(map[*[32]byte]*[64]byte)
	for range 64 {
		key, sig := newSigner(r.bytes(32))
		sigs[key] = sig
	}
	for range usesPerSmallTable {
		for key, sig := range sigs {
			require.NoError(t, Verify(key, nil, nil, sig))
		}
	}
	for key := range sigs {
		assert.NotNil(t, findSigner(key))
	}
}

const (
	cacheSlots   = 16
	usesPerTable = usesPerLargeTable
)

func TestCacheBoundsBuilding(t *testing.T) {
	built := 0
	empty := new(table)
	c := newCache(cacheSlots, usesPerTable, func(*[32]byte) *table { built++; return empty })
	r := newSource()
	frequent := (*[32]byte)(r.bytes(32))
	const rounds = 100 * usesPerTable
	for range rounds {
		c.count(frequent)
		c.count((*[32]byte)(r.bytes(32)))
	}
	assert.Equal(t, 1, built, "keys that are used once get no table")
	assert.NotNil(t, c.get(frequent), "nor do they displace one")

	built = 0
	for range 1000 {
		key := (*[32]byte)(r.bytes(32))
		for range 2 * usesPerTable {
			c.count(key)
		}
		require.NotNil(t, c.get(key))
	}
	assert.Equal(t, 1000, built)
	assert.Nil(t, c.get(frequent))
}

func TestPeersDoNotDisplaceEachOther(t *testing.T) {
	empty := new(table)
	c := newCache(cacheSlots, usesPerTable, func(*[32]byte) *table { return empty })
	for range usesPerTable {
		for i := range cacheSlots {
			c.count(&[32]byte{byte(i + 1)})
		}
	}
	for i := range cacheSlots {
		assert.NotNil(t, c.get(&[32]byte{byte(i + 1)}), "key %d", i)
	}
}
