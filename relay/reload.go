package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
)

// reloadTimeout is how long the other nodes have to confirm a reload.
const reloadTimeout = 30 * time.Second

// A reloadQuestion is a survey that has the other nodes reload.
type reloadQuestion struct {
	Reload *cluster.NodeID // the node that asks
}

type reloadAnswer struct {
	Reloaded bool
	Error    string `json:",omitempty"`
}

// A reloader carries out node.Node.Reload, on this server and on the other nodes of its Cluster.
type reloader struct {
	server *Server

	// Neither waits for the other, so two nodes can ask each other.
	reloading *sharedPass
	asking    *sharedPass // a node answers only a few questions at once
}

func newReloader(s *Server) *reloader {
	return &reloader{server: s, reloading: newSharedPass(), asking: newSharedPass()}
}

// A sharedPass runs a task for one caller at a time. Those who wait share the result of a pass that begins after they arrived.
type sharedPass struct {
	begun atomic.Uint64

	turn     chan struct{} // guards the rest
	finished uint64        // the number of the pass that has returned errs
	errs     []error
}

func newSharedPass() *sharedPass { return &sharedPass{turn: make(chan struct{}, 1)} }

func (p *sharedPass) do(task func() []error) []error {
	begunBefore := p.begun.Load()
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if p.finished <= begunBefore {
		number := p.begun.Add(1)
		p.errs = task()
		p.finished = number
	}
	return slices.Clone(p.errs)
}

// everywhere implements host.Server.Reload.
func (r *reloader) everywhere() error {
	var others sync.WaitGroup
	var otherErrs []error
	if r.server.Cluster != nil {
		others.Go(func() { otherErrs = r.asking.do(r.elsewhere) })
	}
	errs := r.reloading.do(r.here)
	others.Wait()
	return errors.Join(append(errs, otherErrs...)...)
}

// here returns the result of each step.
func (r *reloader) here() (errs []error) {
	s := r.server
	if steps := s.host.Reloaders.Load(); steps != nil {
		for _, step := range *steps {
			errs = append(errs, step())
		}
	}
	ended, undecided := s.reauthenticateAll()
	if ended > 0 {
		s.log.Info("ended the sessions that are no longer admitted", "sessions", ended)
	}
	if undecided > 0 {
		errs = append(errs, fmt.Errorf("relay: Authenticate has failed, so there is no decision on %d of the sessions, "+
			"which stay connected and are checked again until it decides; the log has its error", undecided))
	}
	return errs
}

// elsewhere returns an error for each other node that has not reloaded.
func (r *reloader) elsewhere() (errs []error) {
	ctx, cancel := context.WithTimeout(r.server.ctx, reloadTimeout)
	defer cancel()
	self := r.server.ClusterStats().Node
	question, _ := json.Marshal(reloadQuestion{Reload: &self}) // all its fields can be encoded
	answers, err := r.server.Survey(ctx, question)
	if err != nil {
		return []error{fmt.Errorf("relay: cannot ask the other nodes to reload: %w; try again", err)}
	}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		var answer reloadAnswer
		switch {
		case json.Unmarshal(answers[node], &answer) != nil || !answer.Reloaded:
			errs = append(errs, fmt.Errorf("relay: node %d has not confirmed the reload within %v; try again", node, reloadTimeout))
		case answer.Error != "":
			errs = append(errs, fmt.Errorf("relay: the reload has failed on node %d: %s", node, answer.Error))
		}
	}
	return errs
}

// Reload implements clustered.Server.
func (e *clusterEvents) Reload() error {
	err := errors.Join(e.reloader.reloading.do(e.reloader.here)...)
	if err != nil {
		e.log.Error("cannot reload together with the cluster", "err", err)
	}
	return err
}

// AnswerReload implements clustered.Server.
func (e *clusterEvents) AnswerReload(encoded []byte) []byte {
	var q reloadQuestion
	if json.Unmarshal(encoded, &q) != nil || q.Reload == nil {
		return nil
	}
	answer := reloadAnswer{Reloaded: true}
	if *q.Reload != (*Server)(e).ClusterStats().Node {
		if err := e.Reload(); err != nil {
			answer.Error = err.Error()
		}
	}
	encoded, _ = json.Marshal(answer) // all its fields can be encoded
	return encoded
}
