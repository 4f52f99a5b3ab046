package curve

import "filippo.io/edwards25519"

// The widths of a table's digits, in bits. A large table takes 640 KiB. A small one takes 80 KiB, and twice as many additions.
const (
	large = 8
	small = 4
)

// A table holds multiples of a point P: entry j of row i is (j+1) * 2^(width*i) * P. A scalar is written with signed digits, so
// that its product with P is the sum of one entry of each row, or its negative. Its 253 bits leave room for a carry.
type table struct {
	width   int
	entries []edwards25519.Point
}

func newTable(p *edwards25519.Point, width int) *table {
	rows, columns := 256/width, 1<<(width-1)
	t := &table{width, make([]edwards25519.Point, rows*columns)}
	unit := new(edwards25519.Point).Set(p)
	for i := range rows {
		row := t.entries[i*columns:][:columns]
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
	var digits [256 / small]int
	var entries [256 / small]edwards25519.Point
	rows, columns := 256/t.width, 1<<(t.width-1)
	encoded, carry := s.Bytes(), 0
	for i := range rows {
		bit := i * t.width
		digit := int(encoded[bit/8])>>(bit%8)&(2*columns-1) + carry
		carry = (digit + columns) >> t.width
		digits[i] = digit - carry<<t.width
		if digits[i] != 0 {
			entries[i] = t.entries[i*columns+max(digits[i], -digits[i])-1]
		}
	}
	for i, digit := range digits[:rows] {
		switch {
		case digit > 0:
			v.Add(v, &entries[i])
		case digit < 0:
			v.Subtract(v, &entries[i])
		}
	}
}
