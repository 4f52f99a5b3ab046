// Fleet is a backend with an embedded relay behind its own login, and devices. With package service, the devices submit
// readings as jobs, and the backend sends commands as requests. The program switches a device off, restarts the backend,
// fails its database and revokes a device. It checks that every reading is saved and every command answered, though a crash
// of a device or a replica could lose an answer. What a service would copy is in backend.go, access.go and device.go.
//
//	go run ./examples/fleet
//	go run ./examples/fleet -postgres postgres://localhost/test
//
// With PostgreSQL it runs two replicas. They are the workers of one pool, so either takes any reading, while an answer
// returns to the one that has asked. The program then creates the schema sotto_fleet, and the file fleet-relay.key in
// the current directory, because a cluster must keep its identity.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

type options struct {
	devices     int
	postgresURL string
	outage      func() // runs while the database is down
}

func main() {
	o := options{outage: func() { time.Sleep(500 * time.Millisecond) }}
	flag.IntVar(&o.devices, "devices", 5, "the number of devices")
	flag.StringVar(&o.postgresURL, "postgres", "", "run two replicas on the PostgreSQL database at this `URL`")
	flag.Parse()
	if o.devices < 2 || flag.NArg() > 0 {
		log.Fatal("usage: fleet [-devices N] [-postgres URL], with at least 2 devices")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	err := run(ctx, os.Stdout, o)
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer, o options) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "sotto-fleet-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	replicas, relayKey := 1, filepath.Join(dir, "relay.key")
	if o.postgresURL != "" {
		replicas, relayKey = 2, "fleet-relay.key"
	}
	config := backendConfig{db: newDatabase(), postgresURL: o.postgresURL}
	config.relay, err = crypto.LoadOrCreateIdentity(relayKey)
	if err != nil {
		return err
	}
	config.identity, err = crypto.GenerateIdentity()
	if err != nil {
		return err
	}

	f := &fleet{config: config, dir: dir}
	err = f.start(ctx, replicas, o.devices)
	if err == nil {
		fmt.Fprintf(out, "replicas: %d, devices: %d\n", replicas, o.devices)
		s := &scenario{fleet: f, out: out, outage: o.outage}
		err = s.run(ctx)
	}
	stopping, cancelStopping := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancelStopping()
	return errors.Join(err, f.shutdown(stopping))
}
