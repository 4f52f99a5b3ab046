//go:build !android

package stun

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Messages are written in hex, without the library. ID stands for the transaction ID.
const cookie = "2112a442"

func unhex(s string, id []byte) []byte {
	b, err := hex.DecodeString(strings.NewReplacer(" ", "", "ID", hex.EncodeToString(id)).Replace(s))
	if err != nil {
		panic(err)
	}
	return b
}

// A scriptedServer is a connection whose response is computed from the request's transaction ID.
type scriptedServer struct {
	net.Conn
	respond  func(id []byte) []byte
	request  []byte
	response bytes.Reader
}

func (s *scriptedServer) Write(p []byte) (int, error) {
	s.request = bytes.Clone(p)
	s.response.Reset(s.respond(p[8:headerSize]))
	return len(p), nil
}

// Read returns a byte at a time, as TCP may.
func (s *scriptedServer) Read(p []byte) (int, error) { return s.response.Read(p[:1]) }

func TestQuery(t *testing.T) {
	const address = "0020 0008 0001 a147 e112a643" // 192.0.2.1:32853
	for name, c := range map[string]struct{ response, want, err string }{
		"IPv4":            {response: "0101 000c" + cookie + "ID" + address, want: "192.0.2.1:32853"},
		"other attribute": {response: "0101 0014" + cookie + "ID 8022 0001 78000000" + address, want: "192.0.2.1:32853"},
		"IPv6":            {response: "0101 0018" + cookie + "ID 0020 0014 0002 a147 0113a9fa ID", want: "[2001:db8::]:32853"},
		"nothing":         {err: "no STUN response: EOF"},
		"HTTP":            {response: hex.EncodeToString([]byte("HTTP/1.1 400 Bad Request\r\n")), err: "not a STUN message"},
		"truncated":       {response: "0101 000c" + cookie + "ID 0020", err: "unexpected EOF"},
		"too long":        {response: "0101 0214" + cookie + "ID", err: "more than 548 bytes"},
		"bad attribute":   {response: "0101 0004" + cookie + "ID 0020 0008", err: "not a STUN message"},
		"other request":   {response: "0101 000c" + cookie + strings.Repeat("00", 12) + address, err: "another request"},
		"error":           {response: "0111 000c" + cookie + "ID" + address, err: "refused"},
		"no address":      {response: "0101 0000" + cookie + "ID", err: "no valid address"},
		"empty address":   {response: "0101 0004" + cookie + "ID 0020 0000", err: "no valid address"},
		"short address":   {response: "0101 000c" + cookie + "ID 0020 0008 0002 a147 e112a643", err: "no valid address"},
	} {
		t.Run(name, func(t *testing.T) {
			server := &scriptedServer{respond: func(id []byte) []byte { return unhex(c.response, id) }}
			got, err := Query(server)
			assert.Equal(t, unhex("0001 0000"+cookie+"ID", server.request[8:]), server.request)
			if c.err != "" {
				assert.ErrorContains(t, err, c.err)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, c.want, got.String())
		})
	}
}

func TestQueryUnmapsIPv4(t *testing.T) {
	got, err := Query(&scriptedServer{respond: func(id []byte) []byte {
		masked := unhex("00000000 0000ffff c0000201", nil)
		for i := range masked {
			masked[i] ^= id[i]
		}
		return append(unhex("0101 0018"+cookie+"ID 0020 0014 0002 a147"+cookie, id), masked...)
	}})
	require.NoError(t, err)
	assert.Equal(t, "192.0.2.1:32853", got.String())
}

func FuzzQuery(f *testing.F) {
	f.Add(unhex("0101 000c"+cookie, nil), unhex("0020 0008 0001 a147 e112a643", nil))
	f.Fuzz(func(t *testing.T, beforeID, afterID []byte) {
		got, err := Query(&scriptedServer{respond: func(id []byte) []byte { return bytes.Join([][]byte{beforeID, id, afterID}, nil) }})
		assert.Equal(t, err == nil, got.IsValid())
		assert.False(t, got.Addr().Is4In6())
	})
}

func TestAnswer(t *testing.T) {
	const request, success = "0001 0000" + cookie + "ID", "0101 000c" + cookie + "ID 0020 0008 0001 a147 e112a643"
	id := []byte("twelve bytes")
	fingerprinted := unhex("0001 0008"+cookie+"ID", id)
	fingerprint := fmt.Sprintf("8028 0004 %08x", crc32.ChecksumIEEE(fingerprinted)^0x5354554e)
	for name, c := range map[string]struct{ message, from, want, err string }{
		"IPv4":               {message: request, want: success},
		"IPv4 in IPv6 form":  {message: request, from: "[::ffff:192.0.2.1]:32853", want: success},
		"IPv6":               {message: request, from: "[2001:db8::]:32853", want: "0101 0018" + cookie + "ID 0020 0014 0002 a147 0113a9fa ID"},
		"optional attribute": {message: "0001 0008" + cookie + "ID 8022 0001 78000000", want: success},
		"fingerprint":        {message: "0001 0008" + cookie + "ID" + fingerprint, want: success},
		"required attribute": {
			message: "0001 0008" + cookie + "ID 0003 0004 00000006",
			want:    "0111 0024" + cookie + "ID 0009 0015 00000414" + hex.EncodeToString([]byte("Unknown Attribute")) + "000000 000a 0002 0003 0000",
		},
		"indication":        {message: "0011 0000" + cookie + "ID"},
		"response":          {message: success, err: "not a Binding request"},
		"TURN":              {message: "0003 0000" + cookie + "ID", err: "not a Binding request"},
		"wrong fingerprint": {message: "0001 0008" + cookie + "ID 8028 0004 00000000", err: "not a STUN message"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Answer(unhex(c.message, id), netip.MustParseAddrPort(cmp.Or(c.from, "192.0.2.1:32853")))
			if c.err != "" {
				assert.ErrorContains(t, err, c.err)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, hex.EncodeToString(unhex(c.want, id)), hex.EncodeToString(got))
		})
	}
}

func FuzzAnswer(f *testing.F) {
	id := []byte("twelve bytes")
	f.Add(unhex("0001 0000"+cookie+"ID", id))
	f.Add(unhex("0001 0210"+cookie+"ID"+strings.Repeat("0003 0000", 132), id))
	f.Add(unhex("0001 0008"+cookie+"ID 8028 0004 00000000", id))
	f.Fuzz(func(t *testing.T, b []byte) {
		size, err := Size(b)
		require.LessOrEqual(t, size, MaxMessageSize)
		if err != nil || size == 0 || size > len(b) {
			return
		}
		response, err := Answer(b[:size], netip.MustParseAddrPort("192.0.2.1:32853"))
		if err != nil || response == nil {
			return
		}
		m, err := read(bytes.NewReader(response))
		require.NoError(t, err)
		assert.Equal(t, response, m.Raw)
		assert.Equal(t, b[8:headerSize], m.TransactionID[:])
	})
}
