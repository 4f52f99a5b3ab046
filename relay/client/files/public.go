package files

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/client"
)

// This file implements spec files.md, "Public links".

const (
	maxPublicRequests = 4           // maxPublicRequests limits the simultaneous requests of one download.
	publicStallTime   = time.Minute // without a byte, after which a request is given up
	maxReason         = 300
)

// ErrNotPublic means that the relay gives no files to those who cannot log in.
var ErrNotPublic = errors.New("files: the relay has no public links; log in, or ask its operator for --public-file-links")

// OpenPublic is like [Open], for somebody who cannot log in. It fetches a file that was put with [Options.Link] by HTTP,
// from a relay that has public links. relayURL is the file's link, or the relay's ws, wss, http or https URL. If web is
// nil, [http.DefaultClient] is used. Redirects are never followed; the error names their target.
//
// A file that is no link looks like an unknown one: the error wraps [ErrNotFound]. OpenPublic fails if the relay
// cannot be reached, but reads of the File wait for it until ctx is done.
func OpenPublic(ctx context.Context, web *http.Client, relayURL string, ref Ref) (*File, error) {
	route, err := newPublicRoute(web, relayURL, ref)
	if err != nil {
		return nil, err
	}
	return open(ctx, route, ref)
}

// ErasePublic is like [Erase] for a file that [OpenPublic] opens. The reference must have the token. If the file
// is already erased, the error wraps [ErrNotFound].
func ErasePublic(ctx context.Context, web *http.Client, relayURL string, ref Ref) error {
	if ref.Token() == (Token{}) {
		return errNoToken
	}
	route, err := newPublicRoute(web, relayURL, ref)
	if err != nil {
		return err
	}
	_, err = route.do(ctx, publicRequest{method: http.MethodPost, body: ref.Token().String()})
	return err
}

// A publicRoute is where a relay serves one file by HTTP. It is safe for concurrent use.
type publicRoute struct {
	web      *http.Client
	url      string
	relay    string // its key in hex
	turns    semaphore
	answered atomic.Bool // answered is set once the relay itself has answered.
}

type publicRequest struct {
	method, query, body string
	length              int // length is the expected length of the result.
}

func newPublicRoute(web *http.Client, relayURL string, ref Ref) (*publicRoute, error) {
	u, err := url.Parse(relayURL)
	if err == nil {
		u.Scheme = strings.Replace(u.Scheme, "ws", "http", 1)
	}
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("files: the relay's URL must begin with ws://, wss://, http:// or https:// and a host")
	}
	last := "/brep"
	if u.Fragment != "" {
		last = "/file"
	}
	prefix := strings.TrimSuffix(strings.TrimSuffix(u.EscapedPath(), "/"), last)
	if web == nil {
		web = http.DefaultClient
	}
	return &publicRoute{
		web:   httpconn.WithoutRedirects(web),
		url:   fmt.Sprintf("%s%s/file/%x", &url.URL{Scheme: u.Scheme, Host: u.Host}, prefix, ref.ref.ID[:]),
		relay: hex.EncodeToString(ref.ref.Relay[:]),
		turns: make(semaphore, maxPublicRequests),
	}, nil
}

func (p *publicRoute) readChunks() int { return fileframe.PublicChunks }

func (p *publicRoute) read(ctx context.Context, r *fileframe.Request, sent func()) ([]byte, error) {
	query := fmt.Sprintf("?offset=%d&length=%d", r.Offset, r.Length)
	var sealed []byte
	err := p.turns.do(ctx, func() (err error) {
		sent()
		sealed, err = p.do(ctx, publicRequest{method: http.MethodGet, query: query, length: r.Length})
		return err
	})
	return sealed, err
}

// do makes a request until it neither loses its connection nor gets a temporary refusal.
func (p *publicRoute) do(ctx context.Context, r publicRequest) (result []byte, err error) {
	err = repeat(ctx, func() (err error) {
		result, err = p.try(ctx, r)
		return err
	})
	return result, err
}

func (p *publicRoute) try(parent context.Context, r publicRequest) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	stall := time.AfterFunc(publicStallTime, func() { cancel(errors.New("no answer for a minute")) })
	defer stall.Stop()
	request, err := http.NewRequestWithContext(ctx, r.method, p.url+r.query, strings.NewReader(r.body))
	if err != nil {
		return nil, p.lost(parent, err)
	}
	response, err := p.web.Do(request)
	if err != nil {
		return nil, p.lost(parent, err)
	}
	defer response.Body.Close()
	if err := p.check(response, r.method); err != nil {
		return nil, err
	}
	result := make([]byte, r.length)
	if _, err := io.ReadFull(&watchedBody{response.Body, stall}, result); err != nil {
		return nil, p.lost(parent, err)
	}
	return result, nil
}

// lost returns the error for a request that has no whole response. It is repeated if the relay is known to be there.
func (p *publicRoute) lost(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if p.answered.Load() {
		return errInterrupted
	}
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err // the URL has the file's id
	}
	return fmt.Errorf("files: cannot reach the relay: %w", err)
}

// check returns the error that a response reports, if any.
func (p *publicRoute) check(response *http.Response, method string) error {
	if redirect := httpconn.RedirectOf(response); redirect != nil {
		return fmt.Errorf("files: %w; if the relay has moved there, use its new URL", redirect)
	}
	status := response.StatusCode
	switch key := response.Header.Get(fileframe.RelayHeader); {
	case key == "" && p.answered.Load() && status >= 500: // A proxy answers like this while the relay restarts.
		return errInterrupted
	case key == "" && (p.answered.Load() || status >= 500): // perhaps from a node of a cluster that lacks the route
		reason := fmt.Sprintf("HTTP status %d instead of the relay's answer", status)
		return &client.RefusedError{Code: frame.CodeInternal, Reason: reason}
	case key == "":
		return ErrNotPublic
	case key != p.relay:
		return ErrOtherRelay
	}
	p.answered.Store(true)
	if method == http.MethodPost && status == http.StatusOK {
		return errors.New("files: the relay has not confirmed the erasure; a proxy may have turned the request into a GET")
	}
	if status == http.StatusOK || status == http.StatusNoContent {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxReason)) // the status is enough
	refusal := &client.RefusedError{Code: frame.CodeDenied, Reason: strings.ToValidUTF8(strings.TrimSpace(string(text)), "\uFFFD")}
	switch status {
	case http.StatusNotFound:
		return fmt.Errorf("%w: %q", ErrNotFound, refusal.Reason)
	case http.StatusBadRequest:
		refusal.Code = frame.CodeMalformed
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		refusal.Code = frame.CodeOverloaded
	case http.StatusInternalServerError:
		refusal.Code = frame.CodeInternal
	}
	return refusal
}

// A watchedBody restarts a timer whenever it makes progress.
type watchedBody struct {
	body  io.Reader
	stall *time.Timer
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.stall.Reset(publicStallTime)
	return b.body.Read(p)
}
