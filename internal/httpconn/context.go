package httpconn

import (
	"context"
	"net/http"
)

// Outermost wraps the handler of an http.Server that has neither a BaseContext nor a ConnContext. It
// marks the contexts of WebSocket requests, so that [Values] can tell that nothing was added to them.
func Outermost(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if WantsWebSocket(r) {
			r = r.WithContext(unchanged{r.Context()})
		}
		h.ServeHTTP(w, r)
	})
}

// An unchanged context is one that net/http has made.
type unchanged struct{ context.Context }

// Values returns a context that has the values of a request's context and is never done. If the
// values are known, it does not keep ctx and its parents alive.
func Values(ctx context.Context) context.Context {
	if _, ok := ctx.(unchanged); ok {
		return &serverValues{context.Background(), ctx.Value(http.ServerContextKey), ctx.Value(http.LocalAddrContextKey)}
	}
	return context.WithoutCancel(ctx)
}

// serverValues are all the values that net/http puts into a context.
type serverValues struct {
	context.Context
	server, localAddr any
}

func (v *serverValues) Value(key any) any {
	switch key {
	case http.ServerContextKey:
		return v.server
	case http.LocalAddrContextKey:
		return v.localAddr
	}
	return nil
}
