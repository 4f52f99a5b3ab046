//go:build long || medium

package sweep

import (
	"context"
	"net/http"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

// useService has Alice submit a job to a pool, and make a request of it. The subjects name their streams.
func (s *scenario) useService() {
	agent := s.newPerson("agent")
	agent.isWorker = true
	agent.start()
	defer agent.stop()
	served := service.New(agent.Client, channel.Allow(s.alice.key()), nil)
	for _, subject := range []string{"report", "scan"} {
		served.Handle(subject, func(_ context.Context, r *service.Request) ([]byte, error) {
			s.stream(subject).receive(string(r.Body))
			return []byte(r.Header.Get("Trace") + string(r.Body)), nil
		})
	}
	agent.readers.Go(func() {
		err := served.Run(agent.running)
		s.check(agent.running.Err() != nil, "the agent's service has ended: %v", err)
	})

	caller := service.New(s.alice.Client, nil, nil)
	s.send("submit a job", s.stream("report"), 1, func(ctx context.Context, text string) error {
		return caller.Submit(ctx, agent.key(), "report", []byte(text), service.WithSendOptions(client.Until(client.Read)))
	})
	s.send("make a request", s.stream("scan"), 1, func(ctx context.Context, text string) error {
		answer, err := caller.Request(ctx, agent.key(), "scan", []byte(text), service.WithHeader(http.Header{"Trace": {"t"}}))
		s.check(err != nil || string(answer) == "t"+text, "the request %q got the answer %q", text, answer)
		return err
	})
	s.awaitArrival()
}
