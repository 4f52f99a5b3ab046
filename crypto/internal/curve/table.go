package curve

import "filippo.io/edwards25519"

const (
	rows    = 32 // one for each byte of a scalar, whose 253 bits leave room for a carry
	columns = 128
)

// A table holds multiples of a point P: entry [i][j] is (j+1) * 256^i * P. A scalar is written with
// signed digits, so that its product with P is the sum of one entry of each row, or its negative. A
// table takes 640 KiB.
type table [rows][columns]edwards25519.Point

func newTable(p *edwards25519.Point) *table {
	t, unit := new(table), new(edwards25519.Point).Set(p)
	for i := range t {
		row := &t[i]
		row[0].Set(unit)
		for j := 1; j < columns; j++ {
			row[j].Add(&row[j-1], unit)
		}
		unit.Double(&row[columns-1])
	}
	return t
}

// addProduct adds s*P to v. The time that it takes depends on s, which must be public.
func (t *table) addProduct(v *edwards25519.Point, s *edwards25519.Scalar) {
	// Copying all entries before adding any lets their cache misses overlap.
	var digits [rows]int
	var entries [rows]edwards25519.Point
	carry := 0
	for i, b := range s.Bytes() {
		digit := int(b) + carry
		carry = (digit + columns) / 256
		if digits[i] = digit - 256*carry; digits[i] != 0 {
			entries[i] = t[i][max(digits[i], -digits[i])-1]
		}
	}
	for i, digit := range digits {
		switch {
		case digit > 0:
			v.Add(v, &entries[i])
		case digit < 0:
			v.Subtract(v, &entries[i])
		}
	}
}
