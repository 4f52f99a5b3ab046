package ws

import (
	"bufio"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/transport"
)

type pipeHijacker struct {
	http.ResponseWriter
	conn net.Conn
}

func (h pipeHijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return h.conn, bufio.NewReadWriter(bufio.NewReader(h.conn), bufio.NewWriter(h.conn)), nil
}

func TestResponseSharesTheFirstWrite(t *testing.T) {
	for name, c := range map[string]struct {
		handle func(transport.Conn)
		after  string // what follows the response in the same write
		delay  time.Duration
	}{
		"write":   {func(c transport.Conn) { c.Write(transport.Binary, [][]byte{[]byte("hi")}) }, "\x82\x02hi", 0},
		"close":   {func(c transport.Conn) { c.Close(transport.CloseNormal, "") }, "\x88\x02\x03\xe8", 0},
		"read":    {func(c transport.Conn) { c.Read() }, "", 0},
		"nothing": {func(transport.Conn) {}, "", responseDelay},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				defer client.Close()
				r := httptest.NewRequest(http.MethodGet, "/", nil)
				r.Header = http.Header{
					"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
					"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"dGhlIHNhbXBsZSBub25jZQ=="},
				}
				accepted, start := make(chan transport.Conn, 1), time.Now()
				go Handler(transport.HandlerFunc(func(conn transport.Conn) {
					accepted <- conn
					c.handle(conn)
				}), nil).ServeHTTP(pipeHijacker{httptest.NewRecorder(), server}, r)

				b := make([]byte, 1024)
				n, err := client.Read(b)
				require.NoError(t, err)
				assert.Equal(t, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
					"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"+c.after, string(b[:n]))
				assert.Equal(t, c.delay, time.Since(start))
				(<-accepted).Close(transport.CloseNormal, "")
			})
		})
	}
}
