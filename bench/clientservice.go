package main

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

// A servicePair is a sottoPair whose calls are the requests of package service.
type servicePair struct {
	*sottoPair
	caller *service.Service // of the sender
}

func (o sottoClients) openService(t *trial) (pair, error) {
	p, err := o.connectPair(t)
	if err != nil {
		return nil, err
	}
	return servicePair{p, service.New(p.sender, nil, nil)}, nil
}

// serve makes agent answer each request from the sender with a copy of the request.
func (p servicePair) serve(agent *client.Client) {
	s := service.New(agent, channel.Allow(p.sender.Key()), nil)
	s.Handle(subject, func(_ context.Context, r *service.Request) ([]byte, error) { return r.Body, nil })
	go func() { p.t.fail(s.Run(p.t.ctx)) }()
}

func (p servicePair) request(agent crypto.PublicKey, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(p.t.ctx, 10*time.Second)
	defer cancel()
	return p.caller.Request(ctx, agent, subject, body)
}

func (p servicePair) calls() (func([]byte) ([]byte, error), error) {
	p.serve(p.receiver)
	return func(body []byte) ([]byte, error) { return p.request(p.to, body) }, nil
}

// idleAgents measures requests, one at a time, to agents that must first dial a channel for the answer. An agent
// closes its channel after an idle minute. To avoid waiting that long, each agent is asked only once, after a job
// that has set up everything except the channel.
var idleAgents = withPair(sottoClients{}.openService, func(t *trial, opened pair) (sample, error) {
	p := opened.(servicePair)
	m := newMessage(messageSize, 0)
	agents := make([]crypto.PublicKey, t.agents)
	t.inParallel(len(agents), func(i int) error {
		agent, err := sottoClients{}.connect(t, t.users[2+i])
		if err != nil {
			return err
		}
		p.serve(agent)
		agents[i] = agent.Key()
		return p.caller.Submit(t.ctx, agents[i], subject, m, service.WithSendOptions(client.Until(client.Read)))
	})
	p.serve(p.receiver)
	if _, err := p.request(p.to, m); err != nil { // the first request starts the caller's listener
		return sample{}, err
	}
	return t.observe(func() float64 {
		for n, agent := range agents {
			answer, err := p.request(agent, m.numbered(int64(n)))
			t.check(err)
			t.check(m.expect(answer, int64(n)))
		}
		return float64(len(agents))
	}), nil
})
