// Package admin inspects and manages a running relay: its sessions, bans, inboxes, counters and backups. An [Admin]
// has the operations of sotto admin. Programs usually get one from relay/node, whose Config.AdminSocket also makes
// the operations available to the sotto admin command. See docs/access.md.
//
// No operation returns a token or the contents of a message. Names and subjects are chosen by users,
// and must be escaped wherever they are shown.
package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// surveyTime is how long the nodes of a cluster have to answer.
const surveyTime = 3 * time.Second

// Config holds what an Admin works on. Only Server is required.
type Config struct {
	Server *relay.Server

	// Store and Identity are needed for backups, and Identity to match addresses with the sources of logs.
	Store    Backupper
	Identity *crypto.Identity

	// Limits, if not nil, returns how often each limit has been hit. See relay.Server.OnLimit.
	Limits func() []LimitCount
}

// An Admin operates one relay, or the whole cluster that it belongs to. Its methods may be called
// concurrently. They log each change to the server's Logger.
type Admin struct {
	config  Config
	srv     *relay.Server
	log     *slog.Logger
	started time.Time

	backingUp sync.Mutex
}

// New returns the Admin of a server, which must have no other. In a cluster, every node needs one in
// order to answer the others.
func New(c Config) *Admin {
	a := &Admin{config: c, srv: c.Server, log: cmp.Or(c.Server.Logger, slog.Default()), started: time.Now()}
	a.srv.AnswerSurveys(a.answerOtherNode)
	return a
}

// A question is what is asked of each node. One of its pointers is set. The JSON forms of question and answer
// are part of the protocol between nodes.
type question struct {
	Sessions *SessionQuery `json:",omitempty"`
	Kick     *kickOrder    `json:",omitempty"`
	Counters *struct{}     `json:",omitempty"`
}

// An answer is one node's result.
type answer struct {
	node     cluster.NodeID // zero without a cluster
	Count    int            // Count is the number of sessions that were selected.
	Sessions []Session      `json:",omitempty"`
	Counters *Counters      `json:",omitempty"`
}

// ask returns the answers of all nodes in their order, and the nodes that gave none.
func (a *Admin) ask(ctx context.Context, q question) (answers []answer, silent []cluster.NodeID, err error) {
	if a.srv.Cluster == nil {
		return []answer{*a.answer(q)}, nil, nil
	}
	encoded, err := json.Marshal(q)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	replies, err := a.srv.Survey(ctx, encoded)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot ask the nodes of the cluster: %w", err)
	}
	for _, node := range slices.Sorted(maps.Keys(replies)) {
		if reply := (answer{node: node}); json.Unmarshal(replies[node], &reply) == nil {
			answers = append(answers, reply)
		} else {
			silent = append(silent, node)
		}
	}
	return answers, silent, nil
}

// answer returns this node's result, or nil if it does not understand the question.
func (a *Admin) answer(q question) *answer {
	switch {
	case q.Sessions != nil:
		return a.localSessions(*q.Sessions)
	case q.Kick != nil:
		return a.localKick(*q.Kick)
	case q.Counters != nil:
		return &answer{Counters: a.localCounters()}
	}
	return nil
}

func (a *Admin) answerOtherNode(encoded []byte) []byte {
	var q question
	if json.Unmarshal(encoded, &q) != nil {
		return nil
	}
	result := a.answer(q)
	if result == nil {
		return nil
	}
	encoded, _ = json.Marshal(result) // nil after an error
	return encoded
}
