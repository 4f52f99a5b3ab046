package brep

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/crypto"
)

// TestDialectEqual: sessions share a Dialect only if it is the same in every respect.
func TestDialectEqual(t *testing.T) {
	type pointerMesh struct{ Mesh }
	type sliceMesh struct {
		Mesh
		uncomparable []int
	}
	d := Dialect{Identity: new(crypto.Identity), Transports: []string{"ws"}, Mesh: &pointerMesh{}}
	assert.True(t, d.equal(d))
	for name, value := range map[string]any{
		"Identity": new(crypto.Identity), "Mesh": &pointerMesh{}, "Transports": []string{"tcp"}, "SealedOnly": true,
	} {
		e := d
		reflect.ValueOf(&e).Elem().FieldByName(name).Set(reflect.ValueOf(value))
		assert.False(t, d.equal(e), name)
	}
	d.Mesh = sliceMesh{uncomparable: []int{1}}
	assert.False(t, d.equal(d))
}
