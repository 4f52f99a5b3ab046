package strictjson

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

// FuzzObject: an Object accepts what jsontext does, and reads the same in it.
func FuzzObject(f *testing.F) {
	for _, s := range []string{
		`{"t":"send","to":"bob","ct":"aGk=","id":"m1"}`, `{"a":[1,{"b":null}],"c":-1.5e3}`, `{"t\u006f":"\ud834\udd1e"}`,
		`{"a":1,"a":2}`, `{"a":{"x":1,"\u0078":1}}`, "{\"a\":\"\xff\"}", `{"a":"\ud834"}`, `{}`, `[]`, `{"a":1}x`,
		`{"01":1,"02":1,"03":1,"04":1,"05":1,"06":1,"07":1,"08":1,"09":1,"10":1,"11":1,"12":1,"13":1,"14":1,"15":1,"16":1,"17":1,"18":1,"18":1}`,
	} {
		f.Add([]byte(s))
	}
	var o frame.Object
	f.Fuzz(func(t *testing.T, b []byte) {
		before := slices.Clone(b)
		err := o.Parse(b)
		require.Equal(t, before, b)
		v := jsontext.Value(b)
		switch valid := v.IsValid() && v.Kind() == '{'; {
		case valid && err != nil:
			require.True(t, isDeep(b), "%q was refused", b)
			return
		case !valid:
			require.Error(t, err, "%q was accepted", b)
			for name := range o.Members() {
				t.Fatalf("the refused object has the member %q", name)
			}
			return
		}
		checkObject(t, &o, v)
	})
}

// maxDepth is how deeply an Object may be nested.
const maxDepth = 64

func isDeep(b []byte) bool {
	return strings.Count(string(b), "[")+strings.Count(string(b), "{") > maxDepth
}

func checkObject(t *testing.T, o *frame.Object, v jsontext.Value) {
	d := jsontext.NewDecoder(strings.NewReader(string(v)))
	_, err := d.ReadToken()
	require.NoError(t, err)
	n := 0
	for ; d.PeekKind() != '}'; n++ {
		token, err := d.ReadToken()
		require.NoError(t, err)
		name := token.String()
		value, err := d.ReadValue()
		require.NoError(t, err)
		got := o.Get(name)
		require.Equal(t, string(value), string(got), "member %q", name)
		switch value.Kind() {
		case '"':
			var want string
			require.NoError(t, json.Unmarshal(value, &want))
			require.Equal(t, want, string(o.Text(got)))
			require.Equal(t, frame.AppendText(nil, []byte(want)), frame.AppendText(nil, o.Text(got)))
			var again string
			require.NoError(t, json.Unmarshal(frame.AppendText(nil, []byte(want)), &again))
			require.Equal(t, want, again)
		case '[':
			var want []json.RawMessage
			require.NoError(t, json.Unmarshal(value, &want))
			i := 0
			for e := range got.Elements() {
				require.Equal(t, string(want[i]), string(e))
				i++
			}
			require.Len(t, want, i)
		}
	}
	for name, value := range o.Members() {
		require.Equal(t, o.Get(string(name)), value)
		n--
	}
	require.Zero(t, n)
}
