package curve

import (
	"crypto/subtle"

	"filippo.io/edwards25519"
)

// A table holds multiples of a point P. A scalar is written with signed digits in base
// 2^width, so that its product with P is the sum of one entry of each row, or its negative.
type table struct {
	width int
	rows  [][]addend // rows[i][j] is (j+1) * 2^(width*i) * P
}

const (
	// publicWidth is for public scalars. A table takes 161 KiB.
	publicWidth = 6
	// secretWidth is smaller because a secret digit has to read its whole row. A table takes 60 KiB.
	secretWidth = 4

	maxRows = 256 / secretWidth
)

func newTable(p *edwards25519.Point, width int) *table {
	// Scalars have at most 253 bits, and the last digit needs room for a carry and a sign.
	t := &table{width: width, rows: make([][]addend, (255+width-1)/width)}
	columns := 1 << (width - 1)
	points := make([]edwards25519.Point, len(t.rows)*columns)
	var unit edwards25519.Point
	for i := range points {
		switch {
		case i == 0:
			points[i].Set(unit.Set(p))
		case i%columns == 0:
			points[i].Set(unit.Double(&points[i-1]))
		default:
			points[i].Add(&points[i-1], &unit)
		}
	}
	addends := toAddends(points)
	for i := range t.rows {
		t.rows[i] = addends[i*columns:][:columns]
	}
	return t
}

// digits returns the digits of s, lowest first, in constant time. There is one for each row, and
// none is further from zero than the length of a row.
func (t *table) digits(s *edwards25519.Scalar) (digits [maxRows]int8) {
	var b [33]byte
	copy(b[:], s.Bytes())
	carry := 0
	for i := range t.rows {
		bit := i * t.width
		window := (int(b[bit/8]) | int(b[bit/8+1])<<8) >> (bit % 8)
		d := window&(1<<t.width-1) + carry
		carry = (d + 1<<(t.width-1)) >> t.width
		digits[i] = int8(d - carry<<t.width)
	}
	return digits
}

// addPublic adds s*P to v. The time that it takes depends on s.
func (t *table) addPublic(v *sum, s *edwards25519.Scalar) {
	// The entries are copied first, so that the processor can wait for several cache misses at once.
	var terms [maxRows]addend
	digits := t.digits(s)
	for i, row := range t.rows {
		if d := digits[i]; d != 0 {
			terms[i] = row[max(d, -d)-1]
		}
	}
	for i, d := range digits[:len(t.rows)] {
		if d < 0 {
			terms[i].negateIf(1)
		}
		if d != 0 {
			v.add(&terms[i])
		}
	}
}

// addSecret adds s*P to v. Neither its branches nor its memory accesses depend on s.
func (t *table) addSecret(v *sum, s *edwards25519.Scalar) {
	digits := t.digits(s)
	for i, row := range t.rows {
		sign := digits[i] >> 7 // -1 or 0
		magnitude := uint8((digits[i] + sign) ^ sign)
		term := addend{yPlusX: one, yMinusX: one} // the identity
		for j := range row {
			term.setIf(&row[j], subtle.ConstantTimeByteEq(magnitude, uint8(j+1)))
		}
		term.negateIf(int(sign & 1))
		v.add(&term)
	}
}
