// Package publicfiles serves the files that were uploaded as links to outsiders, by HTTP and without a session
// (spec files.md, "Public links").
package publicfiles

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport"
)

const (
	pieceSize = fileframe.PublicChunks * fileframe.SealedChunkSize // what a response has in memory at a time
	writeSize = 16 << 10                                           // what its reader must take within the write timeout

	// What a request counts against the rate of its source, and the least that a piece counts against both rates.
	requestCost  = 8 << 10
	minPieceCost = 64 << 10

	storeTimeout = 30 * time.Second
)

var (
	errNotFound = &relay.Refusal{
		Code:   relay.CodeNotFound,
		Reason: "the file has expired, was erased, or is only for the relay's users",
	}
	errRange = &relay.Refusal{Code: relay.CodeMalformed, Reason: "offset and length must be numbers that lie within the file"}
	errToken = &relay.Refusal{Code: relay.CodeMalformed, Reason: "the body must be the file's token, as 32 hexadecimal digits"}
	errStore = &relay.Refusal{Code: relay.CodeInternal, Reason: "the relay cannot access its file store; try again later"}

	errCookie = &relay.Refusal{Code: relay.CodeDenied, Reason: httpconn.ForeignCookie}
)

// A Handler answers the requests for which [Matches] is true. It is safe for concurrent use.
type Handler struct {
	files   *host.Files
	relay   crypto.PublicKey
	proxies []netip.Prefix
	origins *httpconn.Origins
	shares  shares
	total   pacer
}

// New returns the handler of a server that stores files. The proxies may report the addresses of their clients.
func New(server *relay.Server, key crypto.PublicKey, proxies []netip.Prefix, origins *httpconn.Origins) *Handler {
	files := host.OfServer(server).Files
	return &Handler{
		files: files, relay: key, proxies: proxies, origins: origins,
		shares: shares{sourceRate: files.Outsiders.SourceRate, sources: make(map[netip.Prefix]*share)},
		total:  newPacer(files.Outsiders.TotalRate),
	}
}

// Matches reports whether a path ends in /file/ and an id.
func Matches(urlPath string) bool {
	dir, name := path.Split(urlPath)
	_, isID := decodeHex(name)
	return isID && strings.HasSuffix(dir, "/file/")
}

// decodeHex decodes an id or a token.
func decodeHex(text string) (value [16]byte, ok bool) {
	ok = fields.DecodeHex(value[:], text)
	return value, ok
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// The uploader chooses the bytes, and the origin may be that of the messenger, so no browser may show or run them.
	header := w.Header()
	header.Set("Content-Type", "application/octet-stream")
	header.Set("Content-Disposition", "attachment")
	header.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; sandbox")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cache-Control", "no-store, no-transform") // a copy would outlast an erasure
	header.Set("Access-Control-Allow-Origin", "*")
	header.Set("Access-Control-Expose-Headers", fileframe.RelayHeader)
	header.Set(fileframe.RelayHeader, hex.EncodeToString(h.relay[:]))
	if r.Method != http.MethodGet && r.Method != http.MethodPost {
		header.Set("Allow", "GET, POST")
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	err := h.serve(w, r)
	if err != nil {
		httpconn.SetWriteDeadline(w, time.Now().Add(h.files.Outsiders.WriteTimeout))
		refuse(w, err)
	}
}

// serve answers a request, unless it returns an error.
func (h *Handler) serve(w http.ResponseWriter, r *http.Request) error {
	if !h.origins.AdmitCookie(r) { // the policy may decide by a cookie's login
		return errCookie
	}
	ctx, outsiders, remote := r.Context(), h.files.Outsiders, h.remoteOf(r)
	source := relay.Source(remote)
	if err := outsiders.CheckSource(source); err != nil {
		return err
	}
	own, err := h.shares.enter(source)
	if err != nil {
		outsiders.Limited("PublicFileRequests")
		return err
	}
	defer h.shares.leave(own)
	if err := own.pacer.wait(ctx, requestCost); err != nil {
		return err
	}
	id, _ := decodeHex(path.Base(r.URL.Path))
	erases := r.Method == http.MethodPost
	err = outsiders.AskPolicy(ctx, host.Outsider{
		Remote: remote, Value: func(key any) any { return requestValue(r, key) }, File: id, Erases: erases,
	})
	if err != nil {
		return err
	}
	if erases {
		return h.erase(w, r, id)
	}
	return h.download(w, r, own, id)
}

// remoteOf returns the address of the client. It is never nil, because a policy may assume an address.
func (h *Handler) remoteOf(r *http.Request) net.Addr {
	var peer net.Addr = &net.UnixAddr{Net: "unix", Name: r.RemoteAddr}
	if address, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		peer = net.TCPAddrFromAddrPort(address)
	}
	if client := netconn.Forwarded(peer, r.Header.Values("X-Forwarded-For"), h.proxies); client != nil {
		return client
	}
	return peer
}

// requestValue implements relay.ConnInfo.Value.
func requestValue(r *http.Request, key any) any {
	switch {
	case key == httpconn.RequestKey:
		return httpconn.Summary(r)
	case key == httpconn.TLSKey && r.TLS != nil:
		return r.TLS
	case key == transport.ContextKey:
		return r.Context()
	}
	return nil
}

// useStore limits the time that f may use the stores, and converts its error into a refusal.
func (h *Handler) useStore(request context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(request, storeTimeout)
	defer cancel()
	err := f(ctx)
	switch {
	case err == filestore.ErrNotFound:
		return errNotFound
	case err == nil, request.Err() != nil, errors.As(err, new(*relay.Refusal)):
		return err
	}
	h.files.Failed(err)
	return errStore
}

func (h *Handler) erase(w http.ResponseWriter, r *http.Request, id fileframe.ID) error {
	httpconn.SetReadDeadline(w, time.Now().Add(h.files.Outsiders.WriteTimeout))
	body, err := io.ReadAll(io.LimitReader(r.Body, 64))
	token, isToken := decodeHex(strings.TrimSpace(string(body)))
	if err != nil || !isToken || fileref.IDOf(token) != id {
		return errToken
	}
	err = h.useStore(r.Context(), func(ctx context.Context) error {
		if _, err := h.files.LinkSize(ctx, id); err != nil {
			return err
		}
		_, _, err := h.files.Erase(ctx, id)
		return err
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (h *Handler) download(w http.ResponseWriter, r *http.Request, own *share, id fileframe.ID) error {
	ctx := r.Context()
	var size int64
	err := h.useStore(ctx, func(ctx context.Context) (err error) {
		size, err = h.files.LinkSize(ctx, id)
		return err
	})
	if err != nil {
		return err
	}
	start, end, err := parseRange(r.URL.Query(), size)
	if err != nil {
		return err
	}
	started := false
	send := func(piece []byte) error {
		if !started {
			w.Header().Set("Content-Length", strconv.FormatInt(end-start, 10))
			started = true
		}
		return h.write(ctx, w, piece)
	}
	for offset := start; offset < end && err == nil; {
		length := min(end-offset, pieceSize-offset%pieceSize) // a segment has a whole number of pieces
		err = h.withPiece(ctx, own, id, offset, int(length), send)
		offset += length
	}
	if started {
		return nil // after a failure, the response is shorter than it has announced, which its reader notices
	}
	return err
}

// parseRange returns the part of a file that a query asks for.
func parseRange(query url.Values, size int64) (start, end int64, err error) {
	number := func(name string, otherwise int64) int64 {
		if !query.Has(name) {
			return otherwise
		}
		n, err := strconv.ParseInt(query.Get(name), 10, 64)
		if err != nil || n < 0 {
			return math.MaxInt64
		}
		return n
	}
	start = number("offset", 0)
	length := number("length", size-start)
	if length <= 0 || length > size-start {
		return 0, 0, errRange
	}
	return start, start + length, nil
}

// withPiece waits until the rates and the memory allow a piece of a file, loads it, and passes it to use.
func (h *Handler) withPiece(
	ctx context.Context, own *share, id fileframe.ID, offset int64, length int, use func([]byte) error,
) error {
	outsiders := h.files.Outsiders
	for _, p := range []pacer{own.pacer, h.total} {
		if err := p.wait(ctx, max(length, minPieceCost)); err != nil {
			return err
		}
	}
	hold, err := outsiders.Memory.Hold(ctx, own.source, nil, length)
	if err != nil {
		return err
	}
	defer hold.Release()
	if err := outsiders.CheckSource(own.source); err != nil { // a ban also ends a long response
		return err
	}
	piece := make([]byte, length)
	err = h.useStore(ctx, func(ctx context.Context) error { return h.files.Read(ctx, id, offset, piece) })
	if err != nil {
		return err
	}
	return use(piece)
}

// write gives up on a reader that makes no progress, and when ctx ends.
func (h *Handler) write(ctx context.Context, w http.ResponseWriter, piece []byte) error {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		httpconn.SetWriteDeadline(w, time.Now())
		close(interrupted)
	})
	defer func() {
		if !stop() {
			<-interrupted // w must not be used after the handler has returned
		}
	}()
	for part := range slices.Chunk(piece, writeSize) {
		httpconn.SetWriteDeadline(w, time.Now().Add(h.files.Outsiders.WriteTimeout))
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

func refuse(w http.ResponseWriter, err error) {
	refusal := relay.AsRefusal(err)
	if err == context.Canceled { // by a shutdown, or else nobody reads the answer
		refusal = &relay.Refusal{Code: relay.CodeGoingAway, Reason: "the relay is shutting down"}
	}
	status := http.StatusForbidden
	switch refusal.Code {
	case relay.CodeMalformed:
		status = http.StatusBadRequest
	case relay.CodeNotFound:
		status = http.StatusNotFound
	case relay.CodeInternal:
		status = http.StatusInternalServerError
	case relay.CodeRateLimited:
		status = http.StatusTooManyRequests
		w.Header().Set("Retry-After", "1")
	case relay.CodeOverloaded, relay.CodeGoingAway:
		status = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, refusal.Sentence()+"\n")
}
