package curve

import (
	"filippo.io/edwards25519"
	"filippo.io/edwards25519/field"
)

// The entries of a table are not selected and added as edwards25519.Point, whose methods
// branch on whether an operand's x is zero. That would reveal the digits of a secret scalar.

var (
	one = *new(field.Element).One()

	// twoD is twice the curve's constant d, which is -121665/121666.
	twoD = func() *field.Element {
		d := new(field.Element).Mult32(&one, 121666)
		return d.Negate(d.Mult32(d.Invert(d), 2*121665))
	}()
)

// An addend is a point (x, y) in the form in which the addition uses it.
type addend struct{ yPlusX, yMinusX, xy2d field.Element }

// toAddends converts points, with one inversion for all of them.
func toAddends(points []edwards25519.Point) []addend {
	before := make([]field.Element, len(points)) // the product of the Z of all earlier points
	product := one
	for i := range points {
		_, _, Z, _ := points[i].ExtendedCoordinates()
		before[i] = product
		product.Multiply(&product, Z)
	}
	inverse := product.Invert(&product)
	addends := make([]addend, len(points))
	for i := len(points) - 1; i >= 0; i-- {
		X, Y, Z, T := points[i].ExtendedCoordinates()
		zInverse := before[i].Multiply(&before[i], inverse)
		inverse.Multiply(inverse, Z)
		a := &addends[i]
		a.yPlusX.Multiply(a.yPlusX.Add(Y, X), zInverse)
		a.yMinusX.Multiply(a.yMinusX.Subtract(Y, X), zInverse)
		a.xy2d.Multiply(a.xy2d.Multiply(T, twoD), zInverse)
	}
	return addends
}

// setIf sets a to b if cond is 1, and leaves it if cond is 0, in constant time.
func (a *addend) setIf(b *addend, cond int) {
	a.yPlusX.Select(&b.yPlusX, &a.yPlusX, cond)
	a.yMinusX.Select(&b.yMinusX, &a.yMinusX, cond)
	a.xy2d.Select(&b.xy2d, &a.xy2d, cond)
}

// negateIf negates a if cond is 1, and leaves it if cond is 0, in constant time.
func (a *addend) negateIf(cond int) {
	a.yPlusX.Swap(&a.yMinusX, cond)
	a.xy2d.Select(new(field.Element).Negate(&a.xy2d), &a.xy2d, cond)
}

// A sum is a point in extended coordinates.
type sum struct{ x, y, z, t field.Element }

func emptySum() sum { return sum{y: one, z: one} }

// add adds q in constant time. It is the formula of RFC 8032, section 5.1.4, with Z2 = 1, which
// holds for all pairs of points.
func (v *sum) add(q *addend) {
	var a, b, c, d, e, f, g, h field.Element
	a.Multiply(a.Subtract(&v.y, &v.x), &q.yMinusX)
	b.Multiply(b.Add(&v.y, &v.x), &q.yPlusX)
	c.Multiply(&v.t, &q.xy2d)
	d.Add(&v.z, &v.z)
	e.Subtract(&b, &a)
	f.Subtract(&d, &c)
	g.Add(&d, &c)
	h.Add(&b, &a)
	v.x.Multiply(&e, &f)
	v.y.Multiply(&g, &h)
	v.t.Multiply(&e, &h)
	v.z.Multiply(&f, &g)
}

// store sets p to the sum, and returns p.
func (v *sum) store(p *edwards25519.Point) *edwards25519.Point {
	if _, err := p.SetExtendedCoordinates(&v.x, &v.y, &v.z, &v.t); err != nil {
		panic("curve: a sum of points is not on the curve")
	}
	return p
}
