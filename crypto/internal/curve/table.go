package curve

import "filippo.io/edwards25519"

const (
	digitBits = 6
	rows      = (255 + digitBits - 1) / digitBits // 253 bits of a scalar, a carry and a sign
	columns   = 1 << (digitBits - 1)
)

// A table holds multiples of a point P: entry [i][j] is (j+1) * 2^(digitBits*i) * P. A scalar is
// written with signed digits, so that its product with P is the sum of one entry of each row, or its
// negative. A table takes 215 KiB.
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
	var b [33]byte
	copy(b[:], s.Bytes())
	carry := 0
	for i := range t {
		bit := i * digitBits
		window := (int(b[bit/8]) | int(b[bit/8+1])<<8) >> (bit % 8)
		digit := window&(1<<digitBits-1) + carry
		carry = (digit + columns) >> digitBits
		switch digit -= carry << digitBits; {
		case digit > 0:
			v.Add(v, &t[i][digit-1])
		case digit < 0:
			v.Subtract(v, &t[i][-digit-1])
		}
	}
}
