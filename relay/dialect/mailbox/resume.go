package mailbox

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/relay"
)

// An EventSource reconnects with the same URL, whose signature is valid only once. It also
// repeats the last event id, in a header. So a stream's event id is a resume token: proof
// that the caller is the one who first used the URL.

const (
	resumeTime    = 7 * 24 * time.Hour // how long a token is valid, from the URL's timestamp
	reconnectTime = 3 * time.Second

	resumeBucket = "mailbox.resume"
	resumeItem   = "secret-v1" // its value is the HMAC key of the tokens and, in a cluster, of blob ids
)

// resumeTokens makes the tokens. It is safe for concurrent use.
type resumeTokens struct {
	state relay.State
	log   *slog.Logger

	mu     sync.Mutex
	secret []byte // nil until it is first needed
}

// token returns the resume token of a stream that was opened with p.
func (t *resumeTokens) token(ctx context.Context, p *proof) (string, error) {
	secret, err := t.loadSecret(context.WithoutCancel(ctx))
	if err != nil {
		return "", err
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write(p.sig[:])
	mac.Write(p.signed)
	return hex.EncodeToString(mac.Sum(nil)), nil
}

func (t *resumeTokens) loadSecret(ctx context.Context) ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.secret != nil {
		return t.secret, nil
	}
	secret, found, err := t.state.Get(ctx, resumeBucket, resumeItem)
	if err != nil {
		return nil, err
	}
	if len(secret) != sha256.Size {
		secret = make([]byte, sha256.Size)
		_, _ = rand.Read(secret) // never fails
		if found {
			err = errors.New("the stored secret is damaged")
		} else {
			err = t.state.Put(ctx, resumeBucket, resumeItem, secret)
		}
		if err != nil { // readers must still be able to empty a full store
			t.log.Warn("mailbox: browsers will have to sign new stream URLs after a restart; check the store", "err", err)
		}
	}
	t.secret = secret
	return secret, nil
}

// loadShared reads the secret of a cluster, or creates it. Unlike loadSecret it never makes do
// with a secret that is not stored, because other nodes would refuse what that has signed.
func (t *resumeTokens) loadShared(ctx context.Context) error {
	if t.loaded() != nil {
		return nil
	}
	return new(statelock.Locks).Do(ctx, t.state, resumeBucket, resumeItem, func(ctx context.Context) error {
		secret, _, err := t.state.Get(ctx, resumeBucket, resumeItem)
		if err == nil && len(secret) != sha256.Size {
			secret = make([]byte, sha256.Size)
			_, _ = rand.Read(secret) // never fails
			err = t.state.Put(ctx, resumeBucket, resumeItem, secret)
		}
		if err == nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.secret = secret
		}
		return err
	})
}

// loaded returns the secret, or nil if it has not been loaded.
func (t *resumeTokens) loaded() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.secret
}

func lastEventID(r *http.Request) string { return r.Header.Get("Last-Event-ID") }

// isEventSource reports whether a request for a stream may come from an EventSource.
func isEventSource(r *http.Request) bool {
	return !signedHere(r) && (lastEventID(r) != "" || strings.Contains(r.Header.Get("Accept"), "text/event-stream"))
}

// authorizeStream accepts an unused proof, or a used one with its resume token. It returns
// the token if the caller is an EventSource.
func (h *handler) authorizeStream(r *http.Request, p *proof) (token string, err error) {
	ctx := r.Context()
	if isEventSource(r) {
		if token, err = h.resume.token(ctx, p); err != nil {
			return "", failed(err)
		}
		if hmac.Equal([]byte(lastEventID(r)), []byte(token)) && time.Since(p.stamp) < resumeTime {
			return token, h.authorize(ctx, p.key)
		}
	}
	if err := h.check(ctx, p); err != nil {
		return "", err
	}
	return token, h.beginStream(ctx, p)
}

// postponeStream answers with an empty stream that tells an EventSource when to try again.
// Any status other than 200 would make it give up.
func (h *handler) postponeStream(w http.ResponseWriter, after time.Duration) {
	a := h.newAnswer(w, "text/event-stream")
	a.buf = appendRetry(a.buf, after) // without a blank line, which may reset the event id
	_ = a.finish()                    // if this fails, the browser retries by itself
}

func appendRetry(b []byte, after time.Duration) []byte {
	return fmt.Appendf(b, "retry: %d\n", after.Milliseconds())
}
