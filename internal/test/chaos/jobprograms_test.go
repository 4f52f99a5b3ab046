//go:build long || medium

package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/transport/ws"
)

const (
	jobsEnv    = "SOTTO_CHAOS_JOBS" // a jobProgram in JSON
	jobBatch   = 8
	maxRepeats = 5 // for each death of the worker
)

var producerID, workerID = testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)

// A jobProgram is a producer or a worker in a process of its own. A job is a number.
type jobProgram struct {
	URL, Dir   string
	Durable    bool
	IsWorker   bool
	First, End int // of the producer's jobs
}

// jobsMain runs a jobProgram until it fails or its standard input ends.
func jobsMain(description string) error {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	var p jobProgram
	err := json.Unmarshal([]byte(description), &p)
	if err != nil {
		return err
	}
	if p.IsWorker {
		return p.work()
	}
	return p.produce()
}

func (p jobProgram) connect(id *crypto.Identity) (*client.Client, error) {
	store, err := state.Open(p.Dir)
	if err != nil {
		return nil, err
	}
	mustSucceed := func(_ crypto.PublicKey, _ client.Receipt, err error) {
		if err != nil {
			log.Fatal("a job has failed: ", err)
		}
	}
	return client.New(context.Background(), &client.Config{
		Identity: id, Dial: ws.Dialer(p.URL, nil), Store: store, SealedOnly: true, StartOffline: true, Durable: p.Durable,
		BackoffMin: 5 * time.Millisecond, BackoffMax: 50 * time.Millisecond,
		Logger: slog.New(slog.DiscardHandler),
		Trace: &client.Trace{
			Settled:     mustSucceed,
			Revoked:     mustSucceed,
			Dropped:     func(_ crypto.PublicKey, why error) { log.Fatal("a letter was dropped: ", why) },
			StoreFailed: func(err error) { log.Fatal("the store has failed: ", err) },
		},
	})
}

// produce prints the number of the next job whenever the client has accepted a batch.
func (p jobProgram) produce() error {
	c, err := p.connect(producerID)
	if err != nil {
		return err
	}
	for first := p.First; first < p.End; first += jobBatch {
		batch := make([]client.Outgoing, jobBatch)
		for i := range batch {
			job := strconv.Itoa(first + i)
			options := []client.SendOption{client.IdempotencyKey(job), client.Deadline(time.Now().Add(time.Hour))}
			batch[i] = client.Outgoing{To: workerID.Public(), Content: client.Text(job), Options: options}
		}
		_, err := c.SendBatch(context.Background(), batch)
		if err != nil {
			return err
		}
		fmt.Println(first + jobBatch)
		time.Sleep(10 * time.Millisecond) // so that the worker sometimes catches up
	}
	<-c.Done()
	return c.Err()
}

// work prints each job that it does.
func (p jobProgram) work() error {
	c, err := p.connect(workerID)
	if err != nil {
		return err
	}
	handle := func(_ context.Context, l *client.Letter) error {
		job, err := strconv.Atoi(l.Text())
		if err != nil {
			return err
		}
		if job%37 == 0 && l.Attempt == 1 {
			return client.RetryAfter(2 * time.Millisecond)
		}
		_, err = fmt.Println(job)
		return err
	}
	return c.Handle(context.Background(), handle, client.MayRepeat(maxRepeats))
}
