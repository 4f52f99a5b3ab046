package membership

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

const (
	// maxAnswering is how many questions a node works on at once. It leaves others unanswered.
	maxAnswering = 16

	// maxAnswerBytes is well below the limit of cluster.Member.Send.
	maxAnswerBytes = 32 << 20
)

// nodeSet has a row for each node. Its value is the node's protocol number, and is empty for protocol.None.
var nodeSet = cluster.Set{Kind: setNodes}

// Surveys puts an operator's question to all nodes, and collects their answers. It is safe for
// concurrent use.
//
// The body of a question or an answer is the number of the survey, followed by the node that sends it.
type Surveys struct {
	membership *Membership
	answering  chan struct{} // a semaphore

	mu   sync.Mutex
	last uint64
	open map[uint64]*survey
}

type survey struct {
	answers  map[cluster.NodeID][]byte // has a key for each node that is expected to answer
	missing  int
	complete chan struct{}
}

func newSurveys(m *Membership) *Surveys {
	s := &Surveys{membership: m, answering: make(chan struct{}, maxAnswering), open: make(map[uint64]*survey)}
	m.Bus.Handle(kindQuestion, s.receiveQuestion)
	m.Bus.Handle(kindAnswer, func(in *Incoming) {
		if number, node := in.Uint(), cluster.NodeID(in.Uint()); in.OK() {
			s.record(number, node, bytes.Clone(in.Data))
		}
	})
	return s
}

// Enroll adds this node to those whose answers are expected. It fails if one of them has another protocol number. A
// Cluster may refuse such a node earlier, as package postgres does.
func (s *Surveys) Enroll() error {
	var refusal error
	err := s.membership.Sets.Update(nodeSet, func(rows []cluster.Row, _ time.Time) cluster.Change {
		for _, row := range rows {
			if err := protocol.Check(int(NewDecoder(row.Value).Uint())); err != nil {
				refusal = fmt.Errorf("%w: node %d %w", cluster.ErrUnavailable, row.Node, err)
				return cluster.Change{}
			}
		}
		return cluster.Change{Put: []cluster.Row{{Node: s.membership.ID(), Value: Body{}.Uint(protocol.Number)}}}
	})
	return cmp.Or(err, refusal)
}

// Ask returns the answer of each node, including this one. It is nil for those that had not answered
// when ctx ended. A node answers after it has handled everything that was published before the call.
func (s *Surveys) Ask(ctx context.Context, question []byte) (map[cluster.NodeID][]byte, error) {
	m := s.membership
	nodes, err := m.Sets.Rows(nodeSet)
	if err == nil {
		err = m.Bus.WaitIfFlooded(m.Within(ctx))
	}
	if err != nil {
		return nil, err
	}
	pending := &survey{answers: map[cluster.NodeID][]byte{m.ID(): nil}, complete: make(chan struct{})}
	for _, row := range nodes {
		pending.answers[row.Node] = nil
	}
	pending.missing = len(pending.answers)

	s.mu.Lock()
	s.last++
	number := s.last
	s.open[number] = pending
	s.mu.Unlock()

	m.Bus.Publish(Record{Kind: kindQuestion, Body: Body{}.Uint(number).Uint(uint64(m.ID())), Data: question})
	err = m.Within(ctx).Wait(pending.complete)

	s.mu.Lock()
	delete(s.open, number)
	s.mu.Unlock()
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil
	}
	return pending.answers, err
}

func (s *Surveys) receiveQuestion(in *Incoming) {
	m := s.membership
	number, asker := in.Uint(), cluster.NodeID(in.Uint())
	if !in.OK() || m.config.Answer == nil {
		return
	}
	select {
	case s.answering <- struct{}{}:
	default:
		return
	}
	question := bytes.Clone(in.Data)
	m.Go(func() {
		defer func() { <-s.answering }()
		switch answer := m.config.Answer(question); {
		case len(answer) == 0:
		case asker == m.ID():
			s.record(number, asker, answer)
		case len(answer) > maxAnswerBytes:
			m.config.Log.Warn("an answer for another node's operator is too large; ask for less", "bytes", len(answer))
		default:
			m.Bus.SendOrDrop(asker, Record{Kind: kindAnswer, Body: Body{}.Uint(number).Uint(uint64(m.ID())), Data: answer})
		}
	})
}

func (s *Surveys) record(number uint64, node cluster.NodeID, answer []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pending := s.open[number]
	if pending == nil || len(answer) == 0 {
		return
	}
	if earlier, expected := pending.answers[node]; expected && earlier == nil {
		pending.answers[node] = answer
		if pending.missing--; pending.missing == 0 {
			close(pending.complete)
		}
	}
}
