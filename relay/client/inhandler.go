package client

import (
	"context"
	"reflect"
	"runtime"
	"sync/atomic"
)

// handlersKey is the key of a context's *atomic.Int32, which counts the handlers that may be waiting for
// whoever sends with that context. A context can outlive its handler, and the count is then zero.
type handlersKey struct{}

func withHandlers(ctx context.Context, waiting *atomic.Int32) context.Context {
	return context.WithValue(ctx, handlersKey{}, waiting)
}

// callHandler calls f. Its stack frame is how inHandler recognizes a handler's goroutine.
//
//go:noinline
func callHandler(f letterFunc, l *Letter, tenure context.Context) error { return f(l, tenure) }

var callHandlerEntry = reflect.ValueOf(callHandler).Pointer()

// inHandler reports whether a letter stays unacknowledged until the caller returns. This is the case if ctx belongs
// to a running handler, or if this goroutine is inside callHandler. The stack is searched too, since the body of a
// Messages loop gets no context, and a handler need not use the context that it gets.
func inHandler(ctx context.Context) bool {
	if waiting, ok := ctx.Value(handlersKey{}).(*atomic.Int32); ok && waiting.Load() > 0 {
		return true
	}
	var callers [256]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		f, more := frames.Next()
		if found := f.Entry == callHandlerEntry; found || !more {
			return found
		}
	}
}
