//go:build long || medium

package letters

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
)

// A producer sends streams of jobs to each worker.
type producer struct {
	*program
	streams []*stream
}

// A stream is the jobs that one goroutine sends to one worker, in order.
type stream struct {
	name     string
	producer *producer
	worker   *worker
	dice     sim.Dice

	jobs     []*job // guarded by history.mu
	finished bool   // likewise
}

func newProducer(w *world, index int) *producer {
	d, identity := w.dice, testenv.NumberedIdentity(byte(1+index))
	p := &producer{program: newProgram(w, fmt.Sprint("producer", index), identity, sim.Pick(d, w.hosts...))}
	p.config.PendingMessages = sim.Pick(d, 0, 0, 8)
	role := sim.Pick(d, "primary", "primary", "primary", "primary", "standby", "secondary")
	p.config.Standby = role == "standby"
	p.config.Secondary = role == "secondary"
	w.Note("%s: store %v, pending %d, %s", p.name, p.hasStore, p.config.PendingMessages, role)
	for _, to := range w.workers {
		for i := range sim.Pick(d, 1, 1, 1, 3) {
			p.streams = append(p.streams, &stream{name: fmt.Sprint("p", index, to.name, "g", i), producer: p, worker: to, dice: d.Split()})
		}
	}
	return p
}

func (p *producer) produce() {
	for _, s := range p.streams {
		p.world.background.Go(s.produce)
	}
}

// produce sends a few rounds of jobs. Those of one round have the same options, and follow one another at once.
func (s *stream) produce() {
	d, w := s.dice, s.producer.world
	defer w.finish(s)
	for range 12 {
		time.Sleep(time.Duration(d.Int64N(int64(faultyTime / 6))))
		o := chooseOptions(d, w.unsealed)
		count := sim.Pick(d, 1, 1, 1, 3, 3, 12)
		if d.OneIn(150) {
			count = 300 // more than a window
		}
		var jobs []*job
		for range count {
			jobs = append(jobs, w.newJob(s, o, s.worker.plan(d, count)))
		}
		if o.inBatch {
			s.sendBatch(jobs)
			continue
		}
		for _, j := range jobs {
			s.send(j)
			if o.keyed && d.OneIn(4) { // as after a crash, whatever the result was
				time.Sleep(sim.Pick(d, 0, time.Second, 15*time.Second))
				s.send(j)
			}
		}
		if d.OneIn(4) {
			s.flush()
		}
	}
}

// options say how a job is sent.
type options struct {
	until    client.Status
	noWait   bool
	inBatch  bool
	unsealed bool
	keyed    bool
	padding  int           // bytes of content
	lifetime time.Duration // until its deadline, or zero
	timeout  time.Duration // of the call, or zero
}

func chooseOptions(d sim.Dice, mayBeUnsealed bool) options {
	o := options{
		until: sim.Pick(d, client.Handed, client.Handed, client.Stored, client.Read), noWait: d.OneIn(2), unsealed: mayBeUnsealed && d.OneIn(5),
	}
	if o.unsealed && !o.noWait && o.until > client.Handed { // if it is discarded, the call could wait for 7 days
		o.timeout = 30 * time.Second
	}
	o.padding = sim.Pick(d, 0, 0, 0, 100, 6000)
	o.inBatch = o.noWait && d.OneIn(2)
	o.keyed = !o.unsealed && d.OneIn(3)
	if !o.unsealed && d.OneIn(5) {
		o.lifetime = sim.Pick(d, time.Second, 20*time.Second, 10*time.Minute)
	}
	if d.OneIn(5) {
		o.timeout = sim.Pick(d, time.Millisecond, 100*time.Millisecond, 5*time.Second)
	}
	return o
}

func (j *job) outgoing() client.Outgoing {
	options := []client.SendOption{client.Until(j.until)}
	if j.noWait {
		options = append(options, client.NoWait())
	}
	if j.unsealed {
		options = append(options, client.Signed())
	}
	if j.keyed {
		options = append(options, client.IdempotencyKey(j.name))
	}
	if j.lifetime > 0 {
		options = append(options, client.Deadline(j.deadline))
	}
	text := fmt.Sprint(j.name, " ", time.Now().UnixMilli()) // so that a later repeat has another content
	text += strings.Repeat(j.name, j.padding/len(j.name))
	return client.Outgoing{To: j.stream.worker.key, Content: client.Text(text), Options: options}
}

// begin waits until the producer runs, and returns that run with the context for a call. The run is nil when the test ends.
func (s *stream) begin(timeout time.Duration) (*run, context.Context, context.CancelFunc) {
	r := s.producer.current()
	for ; r == nil; r = s.producer.current() {
		if s.producer.world.ended.Load() {
			return nil, nil, nil
		}
		time.Sleep(time.Second)
	}
	if timeout == 0 {
		return r, r.ctx, func() {}
	}
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	return r, ctx, cancel
}

func (s *stream) send(j *job) {
	r, ctx, cancel := s.begin(j.timeout)
	if r == nil {
		return
	}
	defer cancel()
	r.send(ctx, j)
}

func (r *run) send(ctx context.Context, j *job) {
	w, letter := r.program.world, j.outgoing()
	if !j.noWait {
		select {
		case fault := <-r.program.beforeSend:
			fault()
		default:
		}
	}
	c := w.beginCall(r, j, letter)
	receipt, err := r.client.Send(ctx, letter.To, letter.Content, letter.Options...)
	w.endCall(c, receipt, err)
}

func (s *stream) sendBatch(jobs []*job) {
	r, ctx, cancel := s.begin(jobs[0].timeout)
	if r == nil {
		return
	}
	defer cancel()
	w := s.producer.world
	var letters []client.Outgoing
	var calls []*call
	for _, j := range jobs {
		letter := j.outgoing()
		letters = append(letters, letter)
		calls = append(calls, w.beginCall(r, j, letter))
	}
	receipts, err := r.client.SendBatch(ctx, letters)
	for i, c := range calls {
		if i < len(receipts) {
			w.endCall(c, receipts[i], nil)
		} else {
			w.endCall(c, client.Receipt{}, fmt.Errorf("%w: %v", errRestOfBatch, err))
		}
	}
}

func (s *stream) flush() {
	if r, ctx, cancel := s.begin(0); r != nil {
		defer cancel()
		s.producer.world.Trace("%s calls Flush", s.name)
		r.checkDrain("Flush", func() error { return r.client.Flush(ctx) })
	}
}
