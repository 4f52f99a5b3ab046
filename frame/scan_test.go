package frame

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestObjectAccepts(t *testing.T) {
	many := make([]string, 500)
	for i := range many {
		many[i] = fmt.Sprintf(`"%d":%d`, i, i)
	}
	for _, in := range []string{
		`{}`, " \t\r\n{ \t\r\n} \t\r\n", `{"a":1}`, ` { "a" : 1 , "b" : 2 } `,
		`{"":""}`, `{"a":"","b":"\"\\\/\b\f\n\r\t","c":"` + "\u007f\u2028é𝄞" + `","d":"\u0000\uFfFf\uD834\uDD1E"}`,
		`{"a":0,"b":-0,"c":-12.50,"d":1e5,"e":1E+5,"f":0.0e-07,"g":123456789012345678901234567890}`,
		`{"a":true,"b":false,"c":null,"d":[],"e":{},"f":[1,"2",[3],{"a":4}],"g":{"a":{"a":{"a":1}}}}`,
		`{"a":{"b":1},"b":{"a":1}}`, // the same names, in different objects
		`{"a":1,"A":2,"a ":3,"é":4,"e\u0301":5}`,
		`{"a":` + strings.Repeat("[", 63) + strings.Repeat("]", 63) + `}`,
		`{` + strings.Join(many, ",") + `}`,
	} {
		var o Object
		require.NoError(t, o.Parse([]byte(in)), in)
	}
}

func TestObjectRefuses(t *testing.T) {
	many := make([]string, 500)
	for i := range many {
		many[i] = fmt.Sprintf(`"%d":%d`, i%499, i)
	}
	for _, in := range []string{
		// No object, or not only one.
		``, ` `, `null`, `true`, `0`, `"a"`, `[]`, `[{}]`, `{}{}`, `{} {}`, `{}x`, `{},`, "{}\x00", `x{}`, "\ufeff{}", "\v{}", "\u00a0{}",
		// Broken off, or with the wrong marks.
		`{`, `{"`, `{"a`, `{"a"`, `{"a":`, `{"a":1`, `{"a":1,`, `{"a":1,}`, `{,}`, `{"a"}`, `{"a",1}`, `{"a"=1}`, `{a:1}`, `{'a':1}`, `{"a":}`,
		`{"a":1 "b":2}`, `{"a":[1,]}`, `{"a":[,]}`, `{"a":[1 2]}`, `{"a":[}`, `{"a":[`, `{"a":[1`, `{"a":[1,`, `{"a":[1}]`, `{"a":{]}`, `{1:2}`, `{null:1}`, `}`,
		// Literals and numbers.
		`{"a":True}`, `{"a":tru}`, `{"a":truex}`, `{"a":nul}`, `{"a":NaN}`, `{"a":Infinity}`, `{"a":undefined}`, `{"a":nu`,
		`{"a":01}`, `{"a":-}`, `{"a":+1}`, `{"a":.5}`, `{"a":1.}`, `{"a":1.e5}`, `{"a":1e}`, `{"a":1e+}`, `{"a":0x1}`, `{"a":1_0}`, `{"a":--1}`, `{"a":-`, `{"a":1e`,
		// Strings.
		"{\"a\":\"\n\"}", "{\"a\":\"\x00\"}", "{\"a\":\"1234567\x1f\"}", "{\"a\":\"12345678\x1f\"}", "{\"a\":\"\x01n\"}", `{"a":"\x41"}`, `{"a":"\u12"}`, `{"a":"\u123g"}`, `{"a":"\U0041"}`, `{"a":"\'"}`, `{"a":"\`, `{"a":"\u`,
		// Encodings.
		"{\"a\":\"\xff\"}", "{\"a\":\"\xc0\xaf\"}", "{\"a\":\"\xed\xa0\x80\"}", "{\"a\":\"\xf4\x90\x80\x80\"}", "{\"\xe9\":1}", "\xfe\xff\x00{\x00}", "{\x00}\x00",
		`{"a":"\ud834"}`, `{"a":"\udd1e"}`, `{"a":"\ud834x"}`, `{"a":"\ud834\n"}`, `{"a":"\ud834\u0041"}`, `{"a":"\udd1e\ud834"}`, `{"a":"\ud834\ud834"}`, `{"\ud834":1}`, `{"a":"\ud834\u`,
		// Repeated names, also after unescaping, also deeper.
		`{"to":"bob","to":"eve"}`, `{"to":1,"t\u006f":2}`, `{"a/":1,"a\/":2}`, `{"x":{"a":1,"b":2,"a":3}}`, `{"x":[{"a":1,"a":1}]}`,
		`{"a":{},"a":{}}`, `{"":1,"":1}`,
		`{` + strings.Join(many, ",") + `}`, `{"x":{` + strings.Join(many, ",") + `}}`,
		// Too deep.
		`{"a":` + strings.Repeat("[", 64) + strings.Repeat("]", 64) + `}`,
		strings.Repeat(`{"a":`, 65) + "1" + strings.Repeat("}", 65),
		strings.Repeat(`{"a":`, 100_000),
	} {
		var o Object
		require.ErrorIs(t, o.Parse([]byte(in)), ErrMalformed, in)
		require.Empty(t, o.members)
	}
}

func TestObjectValues(t *testing.T) {
	var o Object
	for range 2 { // with fresh and with used memory
		require.NoError(t, o.Parse([]byte(`{"t":"send", "t\u006f" : "b\u00f6b\n","ct":"a\/b","n":null,"no":12,"neg":-1,"yes":true,"not":false,"e":"","list":[ "x" , 1,[2],{"a":"]"} ,null]}`)))
		assert.Equal(t, "send", string(o.Text(o.Get("t"))))
		assert.Equal(t, "böb\n", string(o.Text(o.Get("to"))))
		assert.Equal(t, `"b\u00f6b\n"`, string(o.Get("to")))
		assert.Equal(t, `"a\/b"`, string(o.Get("ct")))
		assert.Equal(t, "a/b", string(o.Text(o.Get("ct"))))
		assert.Nil(t, o.Get("TO"))
		assert.Nil(t, o.Get("t\\u006f"))
		assert.Nil(t, o.Text(nil))
		assert.Nil(t, o.Text(o.Get("no")))
		assert.NotNil(t, o.Text(o.Get("e")))

		for name, is := range map[string]func(Value) bool{
			"t": Value.IsString, "n": Value.IsNull, "no": Value.IsNumber, "neg": Value.IsNumber, "list": Value.IsArray, "e": Value.IsEmpty,
		} {
			for i, other := range []func(Value) bool{Value.IsString, Value.IsNull, Value.IsNumber, Value.IsArray} {
				want := name == "t" && i == 0 || name == "e" && i == 0 || name == "n" && i == 1 || (name == "no" || name == "neg") && i == 2 || name == "list" && i == 3
				assert.Equal(t, want, other(o.Get(name)), "%s %d", name, i)
				assert.False(t, other(nil))
			}
			assert.True(t, is(o.Get(name)), name)
		}
		assert.False(t, o.Get("t").IsEmpty())
		b, ok := o.Get("yes").Bool()
		assert.True(t, b && ok)
		b, ok = o.Get("not").Bool()
		assert.True(t, !b && ok)
		for _, name := range []string{"t", "n", "no", "list", "none"} {
			_, ok = o.Get(name).Bool()
			assert.False(t, ok, name)
		}

		var list []string
		for v := range o.Get("list").Elements() {
			list = append(list, string(v))
		}
		assert.Equal(t, []string{`"x"`, `1`, `[2]`, `{"a":"]"}`, `null`}, list)
		for range o.Get("t").Elements() {
			t.Fatal("a string has no elements")
		}
		for v := range o.Get("list").Elements() {
			assert.Equal(t, `"x"`, string(v))
			break
		}
	}
	require.Error(t, o.Parse([]byte(`{"t":1`)))
	assert.Nil(t, o.Get("t"), "nothing of what was refused")
}

func TestEscapes(t *testing.T) {
	var o Object
	require.NoError(t, o.Parse([]byte(`{"a":"\"\\\/\b\f\n\r\t\u0041\u00e9\u20AC\ud834\udd1e\u0000"}`)))
	assert.Equal(t, "\"\\/\b\f\n\r\tAé€𝄞\x00", string(o.Text(o.Get("a"))))
}

// TestPlain: every place of every interesting byte, with the words that plain
// reads.
func TestPlain(t *testing.T) {
	for n := range 20 {
		for at := range n {
			for c := range 256 {
				b := []byte(strings.Repeat("~", n))
				b[at] = byte(c)
				want := n
				if c < ' ' || c == '"' || c == '\\' {
					want = at
				}
				require.Equal(t, want, plain(b, 0), "%q", b)
			}
		}
	}
	// A borrow out of the byte that is found must not hide or move it.
	require.Equal(t, 1, plain([]byte("a\x00!\x20!!!!"), 0))
	require.Equal(t, 2, plain([]byte("!#\"#]\\!!"), 0))
}

// TestIsSimple tries every byte at every place, around the bounds of the words and blocks that it reads.
func TestIsSimple(t *testing.T) {
	for _, n := range []int{8, 9, 16, 31, 32, 33, 40, 41, 64, 65, 75} {
		for _, filler := range []string{" ", "\x7f"} {
			for at := range n {
				b := []byte(strings.Repeat(filler, n))
				for c := range 256 {
					b[at] = byte(c)
					if want := c >= ' ' && c < 0x80 && c != '\\'; isSimple(b) != want {
						t.Fatalf("isSimple(%q) is not %v", b, want)
					}
				}
			}
		}
	}
}

// A message with all of its names in escapes costs no more memory than another.
var objectSamples = map[string]string{
	"send":    `{"t":"send","to":"bob","pub":"k+wTqpaBBGdhE6EGMjvLVmtn84x6oJ2g7IxnAPQsWCw=","nonce":"/ITIsaskB+yE0WUlKJjG5qY9UZgbK85a","ct":"` + strings.Repeat("QUJD", 32) + `","id":"m1"}`,
	"escaped": `{"\u0074":"send","\u0074o":"b\u00f6b","\u0063t":"\/","\u0069d":"\n"}`,
	"nested":  `{"t":"send","x":{"y":[{"z":1,"\u0079":[[],{}]}]},"to":"bob"}`,
}

func TestObjectAllocations(t *testing.T) {
	for name, in := range objectSamples {
		var o Object
		b := []byte(in)
		n := testing.AllocsPerRun(100, func() {
			if o.Parse(b) != nil || o.Text(o.Get("to")) == nil {
				t.Fatal("refused")
			}
			o.Reset()
		})
		assert.Zero(t, n, name)
	}
}

// TestObjectMemory: what a long message took is not kept, nor any message.
func TestObjectMemory(t *testing.T) {
	var o Object
	var b strings.Builder
	b.WriteString(`{"x":1`)
	for i := range 5000 {
		fmt.Fprintf(&b, `,"\u0061%d":1`, i)
	}
	b.WriteString(`}`)
	require.NoError(t, o.Parse([]byte(b.String())))
	o.Reset()
	assert.Zero(t, cap(o.members))
	assert.Zero(t, cap(o.scratch))

	// Nor is the message.
	require.NoError(t, o.Parse([]byte(`{"a":1,"b":2}`)))
	o.Reset()
	assert.Equal(t, make([]member, cap(o.members)), o.members[:cap(o.members)])
}

func BenchmarkObject(b *testing.B) {
	hostile := make([]string, 7000)
	for i := range hostile {
		hostile[i] = fmt.Sprintf(`"%04x":1`, i)
	}
	samples := map[string]string{"hostile": `{` + strings.Join(hostile, ",") + `}`}
	for name, in := range objectSamples {
		samples[name] = in
	}
	for name, in := range samples {
		b.Run(name, func(b *testing.B) {
			var o Object
			msg := []byte(in)
			b.SetBytes(int64(len(msg)))
			b.ReportAllocs()
			for b.Loop() {
				if o.Parse(msg) != nil {
					b.Fatal("refused")
				}
				o.Reset()
			}
		})
	}
}
