package mailbox

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// receivers are Receive and Stream.
var receivers = map[string]func(*Client, context.Context, func(context.Context, *Letter) error) error{
	"Receive": (*Client).Receive, "Stream": (*Client).Stream,
}

// TestReceive: letters come in order, each once, through connections that break and
// acknowledgements that are lost, and are gone in the end.
func TestReceive(t *testing.T) {
	testenv.Medium(t)
	for name, receive := range receivers {
		forms(t, nil, func(t *testing.T, r *rig, form func(*ClientOptions)) {
			n := 0
			faulty := r.through(func(req *http.Request, next http.RoundTripper) (*http.Response, error) {
				n++
				if n%3 == 0 {
					return nil, errTest
				}
				resp, err := next.RoundTrip(req)
				if err == nil && n%3 == 1 && resp.StatusCode == http.StatusOK {
					resp.Body = &cutBody{resp.Body, 50 * n}
				}
				return resp, err
			})
			c := r.newClient(r.bob, func(o *ClientOptions) { form(o); faulty(o) })
			var want []string
			for i := range 50 {
				want = append(want, fmt.Sprintf("%s %d", name, i))
			}
			go func() {
				for _, b := range want {
					r.mustStore(r.alice, r.bob.Public(), b)
					time.Sleep(3 * time.Second)
				}
			}()
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			var mu sync.Mutex
			var got []string
			err := receive(c, ctx, func(_ context.Context, l *Letter) error {
				mu.Lock()
				defer mu.Unlock()
				got = append(got, l.Blob)
				return nil
			})
			assert.ErrorIs(t, err, context.DeadlineExceeded, name)
			assert.ElementsMatch(t, want, got, name)
			synctest.Wait()
			time.Sleep(time.Hour)
			assert.Empty(t, r.pending(r.bob), name)
		})
	}
}

// A cutBody fails after some bytes.
type cutBody struct {
	io.ReadCloser
	left int
}

func (b *cutBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, errTest
	}
	n, err := b.ReadCloser.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}

// TestReceiveHandleFails: the letter stays, what was handled before is gone, and the
// error comes back.
func TestReceiveHandleFails(t *testing.T) {
	for name, receive := range receivers {
		forms(t, nil, func(t *testing.T, r *rig, form func(*ClientOptions)) {
			r.mustStore(r.alice, r.bob.Public(), "a", "b", "c")
			err := receive(r.newClient(r.bob, form), t.Context(), func(_ context.Context, l *Letter) error {
				if l.Blob == "b" {
					return errTest
				}
				return nil
			})
			assert.ErrorIs(t, err, errTest, name)
			time.Sleep(receiveLease)
			assert.Equal(t, []string{"b", "c"}, r.pending(r.bob), name)
		})
	}
}

// TestStreamGoesSilent: a connection on which nothing comes any more is given up.
func TestStreamGoesSilent(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		streams := 0
		silent := r.through(func(req *http.Request, next http.RoundTripper) (*http.Response, error) {
			if streams++; streams == 1 {
				body, _ := io.Pipe()
				context.AfterFunc(req.Context(), func() { _ = body.Close() })
				return &http.Response{StatusCode: http.StatusOK, Body: body, Request: req}, nil
			}
			return next.RoundTrip(req)
		})
		c := r.newClient(r.bob, silent)
		r.mustStore(r.alice, r.bob.Public(), "x")
		began := time.Now()
		err := c.Stream(t.Context(), func(context.Context, *Letter) error { return errTest })
		assert.ErrorIs(t, err, errTest)
		assert.InDelta(t, (3 * lookAgain).Seconds(), time.Since(began).Seconds(), 1)
	})
}

// TestStreamSlowHandler: a letter whose lease is over, since the handler of another
// took its time, comes again and is not handed over again; the connection lasts.
func TestStreamSlowHandler(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		streams := 0
		count := r.through(func(req *http.Request, next http.RoundTripper) (*http.Response, error) {
			if req.URL.Path == "/relay/stream" {
				streams++
			}
			return next.RoundTrip(req)
		})
		var want []string
		for i := range 3 {
			want = append(want, fmt.Sprint(i))
		}
		r.mustStore(r.alice, r.bob.Public(), want...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var got []string
		err := r.newClient(r.bob, count).Stream(ctx, func(ctx context.Context, l *Letter) error {
			got = append(got, l.Blob)
			if l.Blob == "1" {
				time.Sleep(receiveLease + time.Minute)
			}
			return ctx.Err()
		})
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, want, got)
		assert.Equal(t, 1, streams)
		synctest.Wait()
		assert.Empty(t, r.pending(r.bob))
	})
}

// TestSilence: only reading counts, not how long it takes until a letter is taken.
func TestSilence(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		silent := make(chan time.Time, 1)
		silence := time.AfterFunc(time.Hour, func() { silent <- time.Now() })
		body, events := io.Pipe()
		letters, ended := make(chan Letter), make(chan error)
		go func() { ended <- r.newClient(r.bob, nil).readEvents(t.Context(), body, letters, silence) }()
		_, err := fmt.Fprintf(events, "data: {\"blob\":\"x\",\"sender\":\"%s\"}\n\n", r.alice)
		require.NoError(t, err)
		time.Sleep(time.Hour)
		assert.Empty(t, silent)
		assert.Equal(t, "x", (<-letters).Blob)
		began := time.Now()
		assert.Equal(t, 3*lookAgain, (<-silent).Sub(began).Truncate(time.Second))
		_ = events.Close()
		assert.Error(t, <-ended)
	})
}

// TestReceiveFromCrow: a relay that knows neither leases nor waiting.
func TestReceiveFromCrow(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		crow := r.through(func(req *http.Request, next http.RoundTripper) (*http.Response, error) {
			q := req.URL.Query()
			q.Del("lease")
			q.Del("wait")
			q.Del("limit")
			req.URL.RawQuery = q.Encode()
			return next.RoundTrip(req)
		})
		r.mustStore(r.alice, r.bob.Public(), "a", "b")
		c := r.newClient(r.bob, func(o *ClientOptions) { o.Legacy = true; crow(o) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() {
			time.Sleep(20 * time.Second)
			r.mustStore(r.alice, r.bob.Public(), "c")
		}()
		var got []string
		err := c.Receive(ctx, func(_ context.Context, l *Letter) error {
			assert.Empty(t, l.ID)
			got = append(got, l.Blob)
			return nil
		})
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, []string{"a", "b", "c"}, got)
	})
}

// FuzzEvents: whatever comes in a stream is letters or an error.
func FuzzEvents(f *testing.F) {
	a := &answer{buf: []byte("data: ")}
	a.blob(&inbox.Entry{Data: []byte("x\xed\xa0\x80"), From: address([32]byte{1}), Stored: time.UnixMilli(1767225600000)}, "00")
	f.Add(append(bytes.Clone(a.buf), "\n\n:\n\n"...))
	f.Add([]byte("data:\n\n"))
	f.Add([]byte("data: {\"blob\":\"\\ud800\"}\n\n"))
	id := testenv.NumberedIdentity(1)
	f.Fuzz(func(t *testing.T, body []byte) {
		c, err := NewClient(&ClientOptions{URL: "http://relay", Identity: id, AnswerBytes: 1 << 16})
		require.NoError(t, err)
		letters := make(chan Letter, len(body))
		err = c.readEvents(t.Context(), bytes.NewReader(body), letters, time.NewTimer(time.Hour))
		require.Error(t, err)
		close(letters)
		for l := range letters {
			b, err := json.Marshal(l.Blob)
			require.NoError(t, err)
			require.LessOrEqual(t, len(b), 4*len(body))
		}
	})
}

// A slowBody delivers 50 KB per second.
type slowBody struct{ io.ReadCloser }

func (b slowBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p[:min(len(p), 10_000)])
	time.Sleep(time.Duration(n) * time.Second / 50_000)
	return n, err
}

// TestReceiveSlowLink: letters arrive although all of them together take longer than one
// request may.
func TestReceiveSlowLink(t *testing.T) {
	testenv.Medium(t)
	bubble(t, nil, func(t *testing.T, r *rig) {
		const n = 10
		for i := range n {
			r.mustStore(r.alice, r.bob.Public(), strings.Repeat(fmt.Sprint(i), 500_000))
		}
		c := r.newClient(r.bob, r.through(func(req *http.Request, next http.RoundTripper) (*http.Response, error) {
			resp, err := next.RoundTrip(req)
			if err == nil {
				resp.Body = slowBody{resp.Body}
			}
			return resp, err
		}))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var got string
		_ = c.Receive(ctx, func(_ context.Context, l *Letter) error { got += l.Blob[:1]; return nil })
		assert.Equal(t, "0123456789", got)
	})
}

// TestReceiveErrors: Receive and Stream both correct a wrong clock, and both give up on a
// letter that is too large.
func TestReceiveErrors(t *testing.T) {
	for name, receive := range receivers {
		for _, tt := range []struct {
			set  func(*Client)
			want error
		}{
			{func(c *Client) { c.ahead = -time.Hour }, errTest},
			{func(c *Client) { c.options.AnswerBytes = 500 }, errTooLarge},
		} {
			bubble(t, nil, func(t *testing.T, r *rig) {
				r.mustStore(r.alice, r.bob.Public(), strings.Repeat("x", 1000))
				c := r.newClient(r.bob, nil)
				tt.set(c)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := receive(c, ctx, func(context.Context, *Letter) error { return errTest })
				assert.ErrorIs(t, err, tt.want, name)
			})
		}
	}
}
