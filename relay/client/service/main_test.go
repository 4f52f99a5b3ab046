package service_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// A rig is a relay in memory, with two identities that have no client yet.
type rig struct {
	t              *testing.T
	pair           *relaytest.Pair
	backend, agent *crypto.Identity
}

// inRig runs test in a synctest bubble.
func inRig(t *testing.T, test func(*testing.T, *rig)) { inRigWith(t, nil, test) }

func inRigWith(t *testing.T, options func(*testing.T) *relaytest.PairOptions, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		var o *relaytest.PairOptions
		if options != nil {
			o = options(t)
		}
		test(t, &rig{t: t, pair: relaytest.NewPair(t, o), backend: testenv.Identity(t), agent: testenv.Identity(t)})
	})
}

// A process is a client with its Service, on a network of its own.
type process struct {
	*client.Client
	svc     *service.Service
	network *relaytest.Network
}

func asWorker(c *client.Config) { c.Pool = true }

// start starts a process that would serve any key, but does not run yet.
func (r *rig) start(id *crypto.Identity, configure ...func(*client.Config)) *process {
	network := relaytest.NewNetwork(r.t, 1)
	cfg := &client.Config{Identity: id, Dial: network.Dialer(r.pair.Dial), Logger: slog.New(slog.DiscardHandler)}
	for _, f := range configure {
		f(cfg)
	}
	c, err := client.New(r.t.Context(), cfg)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { c.Close() })
	return &process{Client: c, svc: service.New(c, channel.AllowAll, nil), network: network}
}

// serve runs h for the subject "test".
func (p *process) serve(h service.Handler, options ...client.HandleOption) *process {
	p.svc.Handle("test", h)
	go p.svc.Run(context.Background(), options...)
	return p
}

// ask sends a request with the subject "test".
func (p *process) ask(to *crypto.Identity, body string, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	answer, err := p.svc.Request(ctx, to.Public(), "test", []byte(body))
	return string(answer), err
}

// expectEcho checks that a request is answered with its own body. It can be called from any goroutine.
func (p *process) expectEcho(t *testing.T, to *crypto.Identity, body string, timeout time.Duration) {
	answer, err := p.ask(to, body, timeout)
	if err != nil || answer != body {
		t.Errorf("the request %.40q has the answer %.40q and the error %v", body, answer, err)
	}
}

func (p *process) shutdown(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return p.Shutdown(ctx)
}

func (p *process) setFaults(f relaytest.Faults) { p.network.Set(f, f) }

// unplug keeps the process offline until setFaults is called.
func (p *process) unplug() {
	p.setFaults(relaytest.Faults{Cut: 1})
	p.network.Cut()
}

func echo(_ context.Context, r *service.Request) ([]byte, error) { return r.Body, nil }

func requireErrors(t *testing.T, err error, all ...error) {
	t.Helper()
	for _, want := range all {
		require.ErrorIs(t, err, want)
	}
}
