//go:build (long || medium) && unix

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

// This file has the worker of TestPoolSurvivesKills, which sdk/js/test/killedworker.ts mirrors.

const (
	workerEnv      = "TEST_POOL_WORKER" // holds the worker's workerSettings
	workerAttempts = 3
)

type workerSettings struct {
	URL       string `json:"url"`
	Identity  string `json:"identity"`
	MayRepeat int    `json:"mayRepeat"`
	IsFixed   bool   `json:"isFixed"` // no job fails
}

type poolJob struct {
	Number       int `json:"number"`
	Milliseconds int `json:"milliseconds"`
	Failures     int `json:"failures"` // how many of its first attempts fail
}

// workerMain prints a line when a job has begun, failed or is done. It exits when its standard input ends.
func workerMain(description string) error {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	var s workerSettings
	if err := json.Unmarshal([]byte(description), &s); err != nil {
		return err
	}
	id, err := crypto.ParseIdentity(s.Identity)
	if err != nil {
		return err
	}
	c, err := client.New(context.Background(), &client.Config{Identity: id, Dial: ws.Dialer(s.URL, nil), Pool: true})
	if err != nil {
		return err
	}
	return c.Handle(context.Background(), func(_ context.Context, l *client.Letter) error {
		var job poolJob
		if err := l.JSON(&job); err != nil {
			return err
		}
		fmt.Println("begun", job.Number)
		time.Sleep(time.Duration(job.Milliseconds) * time.Millisecond)
		if !s.IsFixed && l.Attempt <= job.Failures {
			fmt.Println("failed", job.Number)
			return errors.New("a planned failure")
		}
		fmt.Println("done", job.Number)
		return nil
	}, client.Concurrently(4), client.MaxAttempts(workerAttempts), client.MayRepeat(s.MayRepeat))
}
