package input

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// check tests that parse maps each of the |-separated spellings to its value, or to an error with
// the given cause.
func check[T comparable](t *testing.T, parse func(string) (T, error), values map[T]string, causes map[string]string) {
	t.Helper()
	for want, spellings := range values {
		for s := range strings.SplitSeq(spellings, "|") {
			got, err := parse(s)
			assert.NoError(t, err, "%q", s)
			assert.Equal(t, want, got, "%q", s)
		}
	}
	for cause, spellings := range causes {
		for s := range strings.SplitSeq(spellings, "|") {
			_, err := parse(s)
			assert.ErrorContains(t, err, cause, "%q", s)
		}
	}
}

func TestSize(t *testing.T) {
	check(t, Size, map[int64]string{
		0: "0|0K", 10: "010|+10|10B|10 bytes|0xa", 1000: "1,000|1_000|1 000|1'000",
		1 << 20: "1M|1m|1MB|1 MB|1\u00a0MiB|1Mi|'1024k'", 3 << 29: "1.5GiB", 10 << 10: "010K",
		1 << 40: "1T", 8589934591 << 30: "8589934591G",
	}, map[string]string{
		"expected a size": "|K|1Mbit|1KM|1e3|1 2|1.2.3M|1,5", "negative": "-1", "ambiguous": "1,5M|1,500MB",
		"whole": "1.000", "too large": "8589934592G|9223372036854775808", "too small": "0.0001K",
	})
}

func TestDuration(t *testing.T) {
	check(t, Duration, map[time.Duration]string{
		0: "0|0d", 7 * day: "7d|7D|1w|7 days|168h|\"7d\"", 36 * time.Hour: "1d12h|1.5d|1 day, 12 hours",
		90 * time.Minute: "1H30M|90 mins|1h 30m", time.Millisecond: "1ms|1 MS|1000 µs", -day: "-1d",
		36_500 * day: "100y|100 Years|100yrs|99y 52w 1d", 292 * year: "292y",
	}, map[string]string{
		"needs a unit": "30|1h30|1:30|1 000s", "months": "1M", "unknown unit": "1mo|1 month", "ambiguous": "1,5h",
		"longest duration is 292y": "293y|1000 years|999999d|100000d100000d", "expected a duration": "|soon|1d-1h|-",
	})
}

func TestNumbers(t *testing.T) {
	check(t, Int, map[int64]string{10: "010| 10 |0xA", 1000: "1,000|1_000", -1: "-1"}, map[string]string{"whole": "|1.000|1,5|0,100|1k"})
	check(t, Float, map[float64]string{0.5: ".5|0.5", 1000: "1e3|1_000"}, map[string]string{"ambiguous": "1,000|0,5", "expected": "nan|inf|"})
	check(t, Bool, map[bool]string{true: "T|Yes|ON|1|'true'", false: "no|Off|0"}, map[string]string{"true or false": "|2|maybe"})
}

func TestKey(t *testing.T) {
	key := [32]byte{0xfb, 0xff, 31: 0xab}
	digits, b64 := hex.EncodeToString(key[:]), base64.StdEncoding.EncodeToString(key[:])
	spellings := fmt.Sprintf("%x|%[1]X|0x%[1]x|% [1]x|“%[1]x”|<%[1]x>|\u200b%[1]x\r\n", key)
	check(t, Key, map[[32]byte]string{key: spellings}, map[string]string{
		"found 63": digits[1:], "found 128": digits + " " + digits, "base64": b64, "other characters": digits[:8] + "…",
	})
	check(t, X25519Key, map[[32]byte]string{key: spellings + "|" + b64 + "|" + base64.RawURLEncoding.EncodeToString(key[:])},
		map[string]string{"X25519": b64[1:] + "|" + digits[:43]})
}

func TestURL(t *testing.T) {
	check(t, func(s string) (string, error) { u, err := URL(s); return fmt.Sprint(u), err }, map[string]string{
		"wss://a.example/P?q=A#K": "HTTPS://A.example/P?q=A#K| <wss://a.example/P?q=A#K> ",
		"ws://localhost:80":       "localhost:80|http://LOCALHOST:080", "wss://a.example:443": "a.example:443", "ws://[::1]:1": "[0::1]:1",
	}, map[string]string{
		"no scheme": "a.example|a.example:8080", "no host": "|:80|ws://", "65535": "ws://a:65536", "password": "ws://u:p@a",
		"unsupported": "ftp://a", "invalid URL": "ws:/a|ws//a|ws://a b|ws://https://a",
	})
	check(t, func(s string) (string, error) { return CanonicalURL(s), nil }, map[string]string{
		"wss://a/brep": "https://A.:443/brep/|wss://a//x/../%62rep?access_token=1#f", "wss://a:80": "wss://a:80/",
		"ws://a?tenant=1": "ws://a/?tenant=1", "Relay": "Relay", "a.example:1": "A.example:1",
	}, nil)
}

func TestPath(t *testing.T) {
	t.Setenv("HOME", "/h")
	t.Setenv("USERPROFILE", "/h")
	check(t, Path, map[string]string{"/h/a": "~/a|$HOME/a|${HOME}/a", "/h": "~", "./~a": "./~a", "a~$b": "a~$b"},
		map[string]string{"full path": "~bob/a|$STATE|/a/${B}|%APPDATA%/a|$HOMER"})
}

func TestPairing(t *testing.T) {
	const want = "sotto://Key@a:1/B?relay=R&card=2&tls=1"
	for _, s := range []string{want, "<" + want + ">", "https://a/demo/#add=" + want, "http://a/#add=" + url.QueryEscape(want),
		"SOTTO://Key@A:1/B?tls=1&amp;\n card=2&relay=R."} {
		got, ok := Pairing(s)
		assert.True(t, ok, s)
		assert.Equal(t, want, got)
	}
}

func TestText(t *testing.T) {
	check(t, func(s string) (string, error) { return Decode([]byte(s)) }, map[string]string{
		"a\né\n":        "a\né|\ufeffa\r\né\r\n|a\ré\r|\xff\xfea\x00\n\x00\xe9\x00|\xfe\xff\x00a\x00\n\x00\xe9",
		"a # caf\xe9\n": "a # caf\xe9|\ufeffa # caf\xe9",
		"\uFFFD\n":      "\uFFFD|\ufeff\uFFFD",
	}, map[string]string{
		"iconv":  "a\x00|caf\xe9",
		"line 2": "a\nb\x00|a\rcaf\xe9|\ufeffa\r\ncaf\xe9",
	})
	assert.Equal(t, []Line{{3, "a#b", "\u200b a#b\u00a0# c"}}, slices.Collect(Lines(" # x\n\u00a0\n\u200b a#b\u00a0# c\n")))
}

func FuzzParsers(f *testing.F) {
	for _, seed := range []string{"1.5GiB", "1d12h", "1,000", "HTTP://[::1]:80/a/../?b#c", "\xff\xfea\x00", "~/a", "#add=sotto://a@b?c", strings.Repeat("aB", 32)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, _ := Duration(s)
		if want, err := time.ParseDuration(s); err == nil {
			require.Equal(t, want, d)
		}
		n, _ := Int(s)
		size, _ := Size(s)
		require.GreaterOrEqual(t, size, int64(0))
		if want, err := strconv.ParseInt(s, 10, 64); err == nil {
			require.Equal(t, want, n)
			require.Equal(t, max(want, 0), size)
		}
		if u, err := URL(s); err == nil && Token(u.String()) == u.String() {
			require.Equal(t, CanonicalURL(s), CanonicalURL(u.String()))
		}
		text, _ := Decode([]byte(s))
		for line := range Lines(text) {
			require.NotEmpty(t, Fields(line.Text))
			require.NotContains(t, line.Raw, "\r")
		}
		_, _ = X25519Key(s)
		_, _ = ListenURL(s)
		_, _ = Pairing(s)
		_, _ = Path(s)
	})
}
