package mailbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox/internal/ecma"
	"github.com/sotto-relay/sotto/transport"
)

// ClientOptions configures [NewClient]. Zero fields select the defaults.
type ClientOptions struct {
	URL      string           // URL is the relay's URL, such as "https://relay.example.org". It is required.
	Identity *crypto.Identity // required

	// Relay pins the relay's public key. Signatures cover it, so they are invalid at other
	// relays. If it is nil, the client asks the relay for its key on first use.
	Relay *crypto.PublicKey

	// Legacy selects version 1 signatures, which Crow's relay requires. The key, timestamp and
	// signature of a fetch are then in the URL, which servers and proxies log. They do not
	// name the relay, so anyone who sees them can replay them at another relay for 5 minutes.
	Legacy bool

	// Token is the access token for a private relay. For tokens that expire, set TokenSource
	// instead, which takes precedence and is asked before each request. Unless Legacy is set, the
	// Authorization header holds the signature, so the token is in the query, which proxies may log.
	Token       string
	TokenSource transport.TokenSource

	// Header, if not nil, is added to each request. It must not have an Authorization, unless
	// Legacy is set.
	Header *http.Header

	// HTTP sends the requests. Redirects are never followed, because a signature covers the
	// path. If it is nil, http.DefaultTransport is used, which honours HTTP_PROXY,
	// HTTPS_PROXY and NO_PROXY.
	HTTP *http.Client

	// BackoffMin (default 500 ms) and BackoffMax (30 s) control the delay before retry n,
	// counted from 0: a random time of up to min(BackoffMin·2ⁿ, BackoffMax), or the relay's
	// Retry-After if that is longer.
	BackoffMin, BackoffMax time.Duration

	// AnswerBytes is the maximum size of a response or stream event. The default is 256 MiB.
	AnswerBytes int64
}

// A Client accesses the mailbox of one relay with one identity. It is safe for concurrent
// use, runs no background goroutines, and need not be closed.
//
// Requests are retried after network errors and the statuses 408, 429 and 5xx, until their
// context is done. Other refusals are returned as a [*StatusError]. They and untrusted
// certificates match [transport.ErrRejected]. Each attempt may take one minute, plus the wait
// of a long poll and a second for every KiB transferred.
// Errors never contain a URL, a token or a blob.
type Client struct {
	options ClientOptions
	http    http.Client
	header  http.Header

	mu    sync.Mutex
	relay *crypto.PublicKey // nil: not asked yet
	last  int64             // timestamp given, in Unix milliseconds
	ahead time.Duration     // ahead is how far the relay's clock is ahead of ours.
}

// A Letter is a blob that has been fetched.
type Letter struct {
	From crypto.PublicKey

	// Blob is UTF-8, except that unpaired surrogates, which JavaScript senders can produce,
	// are encoded in 3 bytes as in WTF-8.
	Blob string

	Stored time.Time // when the relay took it
	ID     string    // ID is what Ack takes. It is empty if there is no lease.
}

// NewClient returns a client, or an error if an option is invalid or Identity is nil. It
// does not contact the relay.
func NewClient(o *ClientOptions) (*Client, error) {
	c := &Client{options: *o, relay: o.Relay}
	u, err := url.Parse(o.URL)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil,
		netconn.CheckHostPort("tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))) != nil:
		return nil, fmt.Errorf("mailbox: %w: ClientOptions.URL must be http://HOST or https://HOST", transport.ErrInvalidAddress)
	case o.Identity == nil:
		return nil, errors.New("mailbox: ClientOptions requires an Identity")
	}
	if err := c.setCredentials(o); err != nil {
		return nil, fmt.Errorf("mailbox: ClientOptions: %w", err)
	}
	c.options.URL = strings.TrimSuffix(u.String(), "/")
	if o.HTTP != nil {
		c.http = *o.HTTP
	}
	c.http = *httpconn.WithoutRedirects(&c.http)
	defaults.Fill(&c.options.BackoffMin, 500*time.Millisecond)
	defaults.Fill(&c.options.BackoffMax, 30*time.Second)
	defaults.Fill(&c.options.AnswerBytes, 256<<20)
	return c, nil
}

// storeTime is how long a request to store is repeated: a relay knows it for a
// repeat for 10 minutes.
const storeTime = 9 * time.Minute

var errBlob = errors.New("mailbox: a blob must be non-empty UTF-8; encode binary data, for example in base64")

// Store stores a blob for a recipient and returns its expiry time. The blob must be
// non-empty UTF-8.
//
// The relay ignores an identical blob from the same sender to the same recipient while it
// is pending and for ten minutes afterwards. Store retries for at most nine minutes, so
// retries create no duplicates, unless the upload itself outlasts the tenth.
func (c *Client) Store(ctx context.Context, to crypto.PublicKey, blob string) (expires time.Time, err error) {
	if blob == "" || !utf8.ValidString(blob) {
		return time.Time{}, errBlob
	}
	recipient := []byte(`"` + to.String() + `"`)
	quoted := append(ecma.AppendEscaped([]byte{'"'}, []byte(blob)), '"')
	body := storeText(recipient, quoted)
	if c.options.Legacy {
		sig := c.options.Identity.Sign(body)
		body = fmt.Appendf(body[:len(body)-1], `,"signature":"%x","senderPubkey":"%s"}`, sig, c.options.Identity)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime+extraTime(int64(len(body))))
	defer cancel()
	var answer struct{ Expires time.Time }
	err = c.do(ctx, call{
		make: func(ctx context.Context) (*http.Request, error) {
			return c.request(ctx, http.MethodPost, "/relay/store", nil, body)
		},
		read:       func(r *http.Response) error { return c.decode(r, &answer) },
		retryUntil: time.Now().Add(storeTime),
	})
	return answer.Expires, err
}

// FetchOptions configures [Client.Fetch]. Durations are rounded up to whole seconds.
// Crow's relay supports none of these options.
type FetchOptions struct {
	Limit int           // maximum number of letters; zero means all
	Wait  time.Duration // how long to wait if the mailbox is empty
	Lease time.Duration // how long letters stay hidden, awaiting Ack; zero deletes them at once
}

// Fetch returns letters, oldest first. With a Limit, more reports whether others remain.
//
// Without a Lease, the relay deletes the letters once it has written them, even if the
// response is then lost. Network errors are therefore returned instead of retried.
func (c *Client) Fetch(ctx context.Context, o FetchOptions) (letters []Letter, more bool, err error) {
	q := make(url.Values)
	set := func(name string, n int64) {
		if n > 0 {
			q.Set(name, strconv.FormatInt(n, 10))
		}
	}
	set("limit", int64(o.Limit))
	set("wait", seconds(o.Wait))
	set("lease", seconds(o.Lease))
	err = c.do(ctx, call{
		make: func(ctx context.Context) (*http.Request, error) {
			return c.request(ctx, http.MethodGet, "/relay/fetch", q, nil)
		},
		read: func(r *http.Response) error {
			letters, more, err = c.letters(r)
			return err
		},
		once: o.Lease <= 0,
	})
	return letters, more, err
}

// letters reads the answer to a fetch.
func (c *Client) letters(r *http.Response) (letters []Letter, more bool, err error) {
	var answer struct {
		Blobs []wireLetter
		More  bool
	}
	if err := c.decode(r, &answer); err != nil {
		return nil, false, err
	}
	letters = make([]Letter, len(answer.Blobs))
	for i := range answer.Blobs {
		if err := answer.Blobs[i].letter(&letters[i]); err != nil {
			return nil, false, err
		}
	}
	return letters, answer.More, nil
}

// seconds rounds up.
func seconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

// Ack deletes leased letters, given their Letter.ID. It is idempotent.
func (c *Client) Ack(ctx context.Context, ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	fields := map[string]any{"ids": ids}
	return c.do(ctx, call{make: func(ctx context.Context) (*http.Request, error) {
		if c.options.Legacy {
			stamp := c.stamp()
			sig := c.options.Identity.Sign([]byte(c.options.Identity.String() + ":" + stamp + ackSuffix(ids)))
			fields["pubkey"], fields["timestamp"], fields["signature"] = c.options.Identity.String(), stamp, fmt.Sprintf("%x", sig)
		}
		body, err := json.Marshal(fields)
		if err != nil {
			return nil, err
		}
		return c.request(ctx, http.MethodPost, "/relay/ack", nil, body)
	}})
}

// A wireLetter is a blob as it stands in an answer.
type wireLetter struct {
	Blob      json.RawMessage
	Sender    string
	Timestamp int64
	ID        string
}

var errAnswer = errors.New("mailbox: invalid answer from the relay; check that the URL serves a mailbox")

func (w *wireLetter) letter(l *Letter) error {
	text, err := ecma.Stringify(w.Blob)
	blob, isString := ecma.Unquote(text)
	if err != nil || !isString || !fields.DecodeHex(l.From[:], w.Sender) {
		return errAnswer
	}
	l.Blob, l.Stored, l.ID = string(blob), time.UnixMilli(w.Timestamp), w.ID
	return nil
}
