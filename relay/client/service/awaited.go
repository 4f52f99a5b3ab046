package service

import (
	"context"
	"crypto/rand"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// awaitedAnswers listens for the answers to the requests of a Service.
type awaitedAnswers struct {
	mux     *channel.Mux
	process [16]byte

	mu    sync.Mutex
	start *listenerStart                                 // nil before the first request, and after a failure
	byKey map[crypto.PublicKey]map[[16]byte]func(result) // by the recipient's key, then by the request's ID
}

func newAwaitedAnswers(mux *channel.Mux) *awaitedAnswers {
	return &awaitedAnswers{
		mux:     mux,
		process: randomID(),
		byKey:   make(map[crypto.PublicKey]map[[16]byte]func(result)),
	}
}

func randomID() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

// A listenerStart is an attempt to start the listener. It continues after the request that began it has ended,
// because the request's deadline may be too short for it.
type listenerStart struct {
	done chan struct{} // closed when err is set
	err  error
}

// listen returns once answers can arrive. The listener lasts as long as the client.
func (w *awaitedAnswers) listen(ctx context.Context) error {
	w.mu.Lock()
	if w.start == nil {
		w.start = &listenerStart{done: make(chan struct{})}
		go w.serve(w.start)
	}
	start := w.start
	w.mu.Unlock()
	select {
	case <-start.done:
		return start.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *awaitedAnswers) serve(start *listenerStart) {
	l, err := w.mux.Listen(context.Background(), serviceName(w.process), w.isAsked)
	if err != nil {
		w.mu.Lock()
		w.start = nil
		w.mu.Unlock()
	}
	start.err = err
	close(start.done)
	if err == nil {
		_ = l.Serve(w.receive) // Serve returns when the client ends
	}
}

// add registers f to be called with the first answer from key to the given request, unless remove is called first.
func (w *awaitedAnswers) add(key crypto.PublicKey, request [16]byte, f func(result)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey[key] == nil {
		w.byKey[key] = make(map[[16]byte]func(result))
	}
	w.byKey[key][request] = f
}

// remove unregisters the function that was passed to add, and returns it. It returns nil if the function was already removed.
func (w *awaitedAnswers) remove(key crypto.PublicKey, request [16]byte) func(result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.byKey[key][request]
	delete(w.byKey[key], request)
	if len(w.byKey[key]) == 0 {
		delete(w.byKey, key)
	}
	return f
}

func (w *awaitedAnswers) isAsked(key crypto.PublicKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byKey[key] != nil
}

// receive passes an answer to the request that waits for it. It confirms even malformed and unexpected answers, since
// sending them again would not help.
func (w *awaitedAnswers) receive(_ context.Context, from crypto.PublicKey, answer []byte) ([]byte, error) {
	request, r, ok := decodeAnswer(answer)
	if !ok {
		return nil, nil
	}
	if f := w.remove(from, request); f != nil {
		f(r)
	}
	return nil, nil
}
