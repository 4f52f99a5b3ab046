package client

import (
	"context"
	"errors"
	"sync"
)

// errTakenBack is the cause with which a handler's context is cancelled at the end of a tenure.
var errTakenBack = errors.New("client: the primary role or the connection was lost, so another replica may have this letter")

// tenureContexts gives the handlers of one call of Handle a context for each tenure, which is the time until the Client loses
// the primary role or its connection. Like that of Handle, such a context outlives its handler. It is safe for concurrent use.
type tenureContexts struct {
	parent context.Context

	mu      sync.Mutex
	tenure  context.Context
	derived context.Context
}

// get returns a context that is done when parent or tenure is.
func (t *tenureContexts) get(tenure context.Context) context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tenure != tenure {
		derived, cancel := context.WithCancelCause(t.parent)
		stop := context.AfterFunc(tenure, func() { cancel(errTakenBack) })
		context.AfterFunc(derived, func() { stop() })
		t.tenure = tenure
		t.derived = derived
	}
	return t.derived
}
