package files

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// storePatience is how long a request is repeated after the relay's store has first failed.
const storePatience = 30 * time.Second

var (
	errInterrupted = errors.New("files: the request was interrupted")
	errNoToken     = errors.New("files: the reference has no token; " +
		"only the result of Put, or its StringWithToken, can erase a file")
)

// A remote is the relay of a file, across a client's connections.
type remote struct {
	connections *exchange.Table
	key         crypto.PublicKey
}

// connectedRelay returns the relay that the client is connected to, or will be next.
func connectedRelay(ctx context.Context, c *client.Client) (remote, error) {
	connections := extension.PartsOf(c).Connections
	relay, err := connections.Await(ctx)
	if err != nil {
		return remote{}, err
	}
	r := remote{connections, relay.Relay}
	return r, r.check(relay)
}

func (r remote) check(relay *exchange.Conn) error {
	switch {
	case relay.Relay != r.key:
		return ErrOtherRelay
	case !slices.Contains(relay.Features, fileframe.Feature):
		return relay.Explain(fileframe.Feature, ErrUnsupported)
	}
	return nil
}

// do calls f until it neither loses its connection nor gets a temporary refusal.
func (r remote) do(ctx context.Context, f func(context.Context, *conn) error) error {
	return repeat(ctx, func() error {
		return r.connections.Retry(ctx, func(relay *exchange.Conn) error { return r.try(ctx, relay, f) })
	})
}

// repeat calls try, with growing pauses, until it returns neither errInterrupted nor a temporary refusal.
func repeat(ctx context.Context, try func() error) error {
	var failedAt time.Time
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		err := try()
		refusal, ok := errors.AsType[*client.RefusedError](err)
		switch {
		case err == errInterrupted:
		case !ok || refusal.Code != frame.CodeOverloaded && refusal.Code != frame.CodeInternal:
			return err
		case refusal.Code == frame.CodeOverloaded:
		case failedAt.IsZero():
			failedAt = time.Now()
		case time.Since(failedAt) >= storePatience:
			return err
		}
		if !retry.Sleep(ctx, pause/2+rand.N(pause/2)) {
			return ctx.Err()
		}
	}
}

func (r remote) try(ctx context.Context, relay *exchange.Conn, f func(context.Context, *conn) error) error {
	if err := r.check(relay); err != nil {
		return err
	}
	connCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(relay.Context, func() { cancel(exchange.ErrDisconnected) })()
	err := f(connCtx, connOf(relay))
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func (r remote) ask(ctx context.Context, request fileframe.Request) (result []byte, err error) {
	err = r.do(ctx, func(ctx context.Context, c *conn) (err error) {
		result, err = c.ask(ctx, &request)
		return err
	})
	return result, err
}

func (r remote) read(ctx context.Context, request *fileframe.Request, sent func()) (sealed []byte, err error) {
	err = r.do(ctx, func(ctx context.Context, c *conn) (err error) {
		sealed, err = c.read(ctx, request, sent)
		return err
	})
	return sealed, err
}

func (r remote) readChunks() int {
	_, down := r.windows()
	return down.readChunks()
}

// windows returns copies of the present connection's windows.
func (r remote) windows() (up, down *window) {
	if relay := r.connections.Current(); relay != nil {
		return connOf(relay).up.get(), connOf(relay).down.get()
	}
	return &window{size: minWindow}, &window{size: minWindow}
}

// Erase makes a file unreadable at once. The relay then deletes it. Erasing it again is no error, but for a file
// that has expired, or is at another relay, the error wraps [ErrNotFound].
func Erase(ctx context.Context, c *client.Client, token Token) error {
	if token == (Token{}) {
		return errNoToken
	}
	relay, err := connectedRelay(ctx, c)
	if err == nil {
		_, err = relay.ask(ctx, fileframe.Request{Op: fileframe.Erase, File: token})
	}
	return err
}
