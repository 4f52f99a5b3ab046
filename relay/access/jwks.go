package access

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/retry"
)

const (
	jwksMaxAge   = 5 * time.Minute // after which the next login causes a fetch
	jwksInterval = 3 * time.Second // between fetches, since anybody can present a token of an unknown key
	jwksPatience = 2 * time.Second // of a login, before it makes do with an old copy
	jwksTimeout  = 10 * time.Second
)

// remoteKeys caches a JWK Set. It keeps the last keys for as long as their server fails.
type remoteKeys struct {
	endpoint    *httpconn.Endpoint
	fingerprint string // of its URL
	log         *slog.Logger

	mu       sync.Mutex
	set      keySet
	err      error         // of the last fetch
	fetched  time.Time     // when that ended
	fetching chan struct{} // closed at the end of the current fetch; nil if there is none
}

// A jwksOutage is a failure that may pass without a change of the configuration.
type jwksOutage struct{ error }

func openRemoteKeys(url string, log *slog.Logger) (*remoteKeys, error) {
	endpoint, err := httpconn.NewEndpoint(url, jwksTimeout)
	if err != nil {
		return nil, fmt.Errorf("invalid JWKS URL: %w", err)
	}
	if endpoint.IsExposed() {
		log.Warn("the JWKS is fetched without TLS, so whoever controls the network can admit anybody; use an https:// URL")
	}
	r := &remoteKeys{endpoint: endpoint, fingerprint: fingerprint([]byte(url)), log: log}
	if err := r.reload(); err != nil {
		if _, ok := errors.AsType[jwksOutage](err); !ok {
			return nil, err
		}
		log.Warn("clients with JWTs must wait until the JWKS can be fetched", "err", err)
	}
	return r, nil
}

// verify returns the payload if a key of the set has signed it. It fails if that cannot be determined.
// opened is when the token's connection began.
func (r *remoteKeys) verify(ctx context.Context, signed *jose.JSONWebSignature, opened time.Time) (payload []byte, ok bool, err error) {
	keys, fetched, _ := r.current()
	if time.Since(fetched) >= jwksMaxAge {
		briefly, cancel := context.WithTimeout(ctx, jwksPatience)
		defer cancel()
		_ = await(briefly, r.refresh(jwksMaxAge))
		keys, fetched, _ = r.current()
	}
	if payload, key := verifyWith(keys, signed); key != nil {
		return payload, true, nil
	}
	// The key may be new. A refusal is final, so it must not rest on a copy from before the connection.
	if fetched.Before(opened) && !retry.Sleep(ctx, time.Until(fetched.Add(jwksInterval))) {
		return nil, false, ctx.Err()
	}
	if err := await(ctx, r.refresh(jwksInterval)); err != nil {
		return nil, false, err
	}
	keys, _, err = r.current()
	if payload, key := verifyWith(keys, signed); key != nil {
		return payload, true, nil
	}
	return nil, false, err
}

// await waits until done is closed, unless it is nil.
func await(ctx context.Context, done <-chan struct{}) error {
	if done == nil {
		return nil
	}
	return chans.Await(ctx, done)
}

func (r *remoteKeys) current() (keys []jose.JSONWebKey, fetched time.Time, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set.keys, r.fetched, r.err
}

// refresh starts a fetch if the last one is older than maxAge. It returns a channel for the end of the
// fetch that is under way, or nil.
func (r *remoteKeys) refresh(maxAge time.Duration) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fetching == nil && time.Since(r.fetched) >= maxAge {
		r.fetching = make(chan struct{})
		go r.update(maxAge > 0)
	}
	return r.fetching
}

func (r *remoteKeys) update(warn bool) {
	set, err := r.fetch()
	if err != nil {
		err = fmt.Errorf("cannot fetch the JWKS from %s: %w", r.endpoint.Host(), err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		if !slices.Equal(set.skipped, r.set.skipped) {
			set.logSkipped(r.log, r.endpoint.Host())
		}
		r.set = set
	} else if warn && r.err == nil {
		r.log.Warn("the previous JWT keys stay in use", "err", err)
	}
	r.err, r.fetched = err, time.Now()
	close(r.fetching)
	r.fetching = nil
}

func (r *remoteKeys) reload() error {
	r.mu.Lock()
	earlier := r.fetching
	r.mu.Unlock()
	if earlier != nil { // its answer may be out of date
		<-earlier
	}
	<-r.refresh(0)
	_, _, err := r.current()
	return err
}

func (r *remoteKeys) fetch() (keySet, error) {
	response, err := r.endpoint.Do(context.Background(), http.MethodGet, nil, nil)
	if err != nil {
		if status, ok := errors.AsType[*httpconn.StatusError](err); ok && !status.IsTemporary() {
			return keySet{}, err
		}
		return keySet{}, jwksOutage{err}
	}
	defer response.Close()
	switch data, err := io.ReadAll(io.LimitReader(response, maxKeyBytes+1)); {
	case err != nil:
		return keySet{}, jwksOutage{err}
	case len(data) > maxKeyBytes:
		return keySet{}, fmt.Errorf("it is too large (more than %d bytes); check the URL", maxKeyBytes)
	default:
		return parseJWKS([]byte(input.Trim(string(data)))) // which removes a byte order mark
	}
}
