package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
)

const (
	tokenOfMembers = "token-of-the-members"
	outsiderAt     = "198.51.100.7"
	siteURL        = "https://relay.example/relay" // a prefix that the mailbox's routes have too
)

// membersOnly is an Access that admits one token.
type membersOnly struct{}

func (membersOnly) Authenticate(_ context.Context, c relay.Credentials) (relay.Permit, error) {
	if c.Token != tokenOfMembers {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeNotAuthenticated}
	}
	return relay.Permit{}, nil
}

// A site is a private relay with public links, behind a proxy, and a member of it.
type site struct {
	*testing.T
	node   *Node
	member *client.Client
}

func newSite(t *testing.T, c Config) *site {
	c.Access, c.PublicFileLinks = membersOnly{}, true
	c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")} // the peer of httptest.NewRequest
	s := &site{T: t, node: start(t, c)}
	var err error
	s.member, err = client.New(t.Context(), &client.Config{
		Identity: testenv.Identity(t), Dial: s.node.Dialer("brep"), Token: tokenOfMembers, Logger: quiet,
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.member.Close() })
	return s
}

func (s *site) put(content []byte, o files.Options) files.Ref {
	ref, err := files.Put(s.Context(), s.member, bytes.NewReader(content), &o)
	require.NoError(s, err)
	return ref
}

func urlOf(ref files.Ref) string {
	return fmt.Sprintf("%s/file/%x", siteURL, fileref.IDOf(ref.Token()))
}

func (s *site) serve(w http.ResponseWriter, from string, r *http.Request) {
	r.Header.Set("X-Forwarded-For", from)
	s.node.Handler().ServeHTTP(w, r)
}

func (s *site) request(from, method, url, body string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	s.serve(answer, from, httptest.NewRequestWithContext(s.Context(), method, url, strings.NewReader(body)))
	return answer
}

// RoundTrip lets an outsider's HTTP client reach the relay.
func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	answer := httptest.NewRecorder()
	s.serve(answer, outsiderAt, httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body))
	return answer.Result(), nil
}

func fetchPublic(t *testing.T, via http.RoundTripper, ref files.Ref) ([]byte, error) {
	f, err := files.OpenPublic(t.Context(), &http.Client{Transport: via}, siteURL+"/file/#"+ref.String(), ref)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

func (s *site) erase(ref files.Ref) error {
	return files.ErasePublic(s.Context(), &http.Client{Transport: s}, "wss://relay.example/relay/brep", ref)
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestPublicLinkAtAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, c := clustertest.New(), Config{Identity: testenv.Identity(t), Files: new(blob.Memory)}
		c.Cluster = db.Node()
		first := newSite(t, c)
		c.Cluster = db.Node()
		second := newSite(t, c)
		content := bytes.Repeat([]byte("0123456789"), 250_000)
		ref := first.put(content, files.Options{Link: true})

		var requests atomic.Int32
		got, err := fetchPublic(t, roundTripFunc(func(r *http.Request) (*http.Response, error) {
			switch requests.Add(1) % 5 {
			case 2:
				return nil, io.ErrUnexpectedEOF
			case 3:
				return &http.Response{StatusCode: http.StatusBadGateway, Body: http.NoBody}, nil
			case 4:
				return first.RoundTrip(r)
			}
			return second.RoundTrip(r)
		}), ref)
		require.NoError(t, err)
		assert.True(t, bytes.Equal(content, got))

		whole := second.request(outsiderAt, "GET", urlOf(ref), "")
		assert.EqualValues(t, fileframe.SealedSize(ref.Size()), whole.Body.Len())
		assert.Equal(t, "application/octet-stream", whole.Header().Get("Content-Type"))
		assert.Equal(t, "attachment", whole.Header().Get("Content-Disposition"))
		assert.Equal(t, "nosniff", whole.Header().Get("X-Content-Type-Options"))
		assert.Contains(t, whole.Header().Get("Content-Security-Policy"), "sandbox")
		for _, query := range []string{"offset=-1", "offset=x", "length=0", "length=9999999", "offset=9223372036854775807&length=2"} {
			assert.Equal(t, http.StatusBadRequest, second.request(outsiderAt, "GET", urlOf(ref)+"?"+query, "").Code, query)
		}

		_, err = fetchPublic(t, newSite(t, Config{}), ref)
		assert.ErrorIs(t, err, files.ErrOtherRelay)
		_, err = fetchPublic(t, &site{T: t, node: start(t, Config{})}, ref)
		assert.ErrorIs(t, err, files.ErrNotPublic)

		require.NoError(t, second.erase(ref))
		_, err = files.Open(t.Context(), first.member, ref)
		assert.ErrorIs(t, err, files.ErrNotFound)
	})
}

func TestPublicLinkOpensNoOtherFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := inbox.NewMemoryState(nil)
		s := newSite(t, Config{Store: testStore{inbox.NewMemory(nil), state}})
		link, attachment := s.put(nil, files.Options{Link: true}), s.put(nil, files.Options{})
		erased, expired := s.put(nil, files.Options{Link: true}), s.put(nil, files.Options{Link: true, TTL: time.Second})
		require.NoError(t, s.erase(erased))
		time.Sleep(3 * time.Second)

		unknown := s.request(outsiderAt, "GET", siteURL+"/file/"+strings.Repeat("0", 32), "")
		require.Equal(t, http.StatusNotFound, unknown.Code)
		for _, ref := range []files.Ref{attachment, erased, expired} {
			assert.Equal(t, unknown, s.request(outsiderAt, "GET", urlOf(ref), ""))
			assert.Equal(t, unknown, s.request(outsiderAt, "GET", urlOf(ref)+"?offset=9999999", ""))
			assert.Equal(t, unknown, s.request(outsiderAt, "POST", urlOf(ref), ref.Token().String()))
			assert.Equal(t, http.StatusBadRequest, s.request(outsiderAt, "POST", urlOf(ref), link.Token().String()).Code)
		}
		id := fmt.Sprintf("%x", fileref.IDOf(link.Token()))
		assert.Equal(t, http.StatusBadRequest, s.request(outsiderAt, "POST", urlOf(link), id).Code, "the id does not erase")
		assert.Equal(t, http.StatusMethodNotAllowed, s.request(outsiderAt, "PUT", urlOf(link), link.Token().String()).Code)
		assert.Equal(t, http.StatusOK, s.request(outsiderAt, "GET", urlOf(link), "").Code)
		f, err := files.Open(t.Context(), s.member, attachment)
		require.NoError(t, err)
		f.Close()

		time.Sleep(2 * time.Minute)
		marks := 0
		for range state.Range(t.Context(), "file-links", "") {
			marks++
		}
		assert.Equal(t, 1, marks, "a mark goes with its file")
	})
}

func TestPublicLinksObeyBansAndPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused string
		decide := func(hook string, conn relay.ConnInfo) error {
			if hook == refused && conn.Dialect == "public-files" && strings.HasPrefix(conn.Remote.String(), outsiderAt) {
				return &relay.Refusal{Code: relay.CodeDenied, Reason: "refused by " + hook}
			}
			return nil
		}
		s := newSite(t, Config{Policy: relay.Policy{
			Connect: func(_ context.Context, conn relay.ConnInfo) error { return decide("Connect", conn) },
			Join:    func(_ context.Context, i relay.JoinInfo) error { return decide("Join", i.Conn) },
			Publish: func(_ context.Context, i relay.SendInfo) error { return decide("Publish", i.Conn) },
		}})
		ref := s.put(make([]byte, 2<<20), files.Options{Link: true})
		for _, refused = range []string{"Connect", "Join"} {
			_, err := fetchPublic(t, s, ref)
			assert.Equal(t, &client.RefusedError{Code: frame.CodeDenied, Reason: "refused by " + refused}, err)
		}
		refused = "Publish"
		assert.ErrorContains(t, s.erase(ref), "refused by Publish")

		time.AfterFunc(200*time.Millisecond, func() {
			_, err := s.node.Server().Ban(t.Context(), relay.Ban{Source: netip.MustParsePrefix(outsiderAt + "/32")})
			assert.NoError(t, err)
		})
		assert.Less(t, s.request(outsiderAt, "GET", urlOf(ref), "").Body.Len(), 1<<20, "a ban ends a download")
		assert.Equal(t, http.StatusForbidden, s.request(outsiderAt, "GET", urlOf(ref), "").Code)
		assert.Equal(t, http.StatusOK, s.request("198.51.100.8", "GET", urlOf(ref), "").Code)
	})
}

func TestOutsidersShareTheRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, Config{Limits: relay.Limits{PublicFileByteRate: 1 << 20, PublicFileTotalByteRate: 2 << 20}})
		ref := s.put(make([]byte, 1<<20), files.Options{Link: true})
		secondsFor := func(addressFormat string) float64 {
			var downloads sync.WaitGroup
			began := time.Now()
			for i := range 6 {
				downloads.Go(func() {
					assert.Equal(t, http.StatusOK, s.request(fmt.Sprintf(addressFormat, i), "GET", urlOf(ref), "").Code)
				})
			}
			downloads.Wait()
			return time.Since(began).Seconds()
		}
		assert.InDelta(t, 6.5, secondsFor("2001:db8::%d"), 0.5, "one prefix")
		assert.InDelta(t, 3.5, secondsFor("2001:db8:%d::1"), 0.5, "six prefixes")
	})
}

// A stalledWriter is the connection of a client that reads nothing.
type stalledWriter struct {
	*httptest.ResponseRecorder
	expired chan struct{}
	timer   *time.Timer
}

func newStalledWriter() *stalledWriter {
	w := &stalledWriter{ResponseRecorder: httptest.NewRecorder(), expired: make(chan struct{})}
	w.timer = time.AfterFunc(time.Hour, sync.OnceFunc(func() { close(w.expired) }))
	return w
}

func (w *stalledWriter) SetWriteDeadline(t time.Time) error {
	w.timer.Reset(time.Until(t))
	return nil
}

func (w *stalledWriter) Write([]byte) (int, error) {
	<-w.expired
	return 0, io.ErrClosedPipe
}

func TestOutsidersCannotStarveMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, Config{Limits: relay.Limits{TransitBytes: 16 << 20}})
		ref := s.put(make([]byte, 1<<20), files.Options{Link: true})
		var stalled sync.WaitGroup
		stall := func(from string, requests int) {
			for range requests {
				stalled.Go(func() { s.serve(newStalledWriter(), from, httptest.NewRequest("GET", urlOf(ref), nil)) })
				synctest.Wait()
			}
		}
		stall(outsiderAt, 8)
		assert.Equal(t, http.StatusTooManyRequests, s.request(outsiderAt, "GET", urlOf(ref), "").Code)
		assert.Equal(t, http.StatusOK, s.request("203.0.113.1", "GET", urlOf(ref), "").Code)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, http.StatusOK, s.request(outsiderAt, "GET", urlOf(ref), "").Code, "readers that stall are given up")

		for i := range 256 {
			stall(fmt.Sprint("203.0.113.", i), 1)
		}
		time.Sleep(10 * time.Second)
		assert.Equal(t, http.StatusServiceUnavailable, s.request(outsiderAt, "GET", urlOf(ref), "").Code)
		began := time.Now()
		f, err := files.Open(t.Context(), s.member, s.put(make([]byte, 1<<20), files.Options{}))
		require.NoError(t, err)
		defer f.Close()
		_, err = io.Copy(io.Discard, f)
		require.NoError(t, err)
		require.NoError(t, s.node.Shutdown(t.Context()))
		stalled.Wait()
		assert.Less(t, time.Since(began), 4*time.Second, "neither the member nor the shutdown waits for outsiders")
	})
}
