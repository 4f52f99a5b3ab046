package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// A scenario takes a fleet through the troubles of an ordinary day.
type scenario struct {
	*fleet
	out      io.Writer
	outage   func()
	commands []int      // the settings that were sent to each device so far
	answers  chan error // gets the outcome of each of the latest commands
	pending  int        // how many of those are still to be received
}

func (s *scenario) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // or after a failure, the replicas' shutdown would wait for answers
	steps := []struct {
		name string
		run  func(context.Context) error
	}{
		{"all is well", s.exchange},
		{"a device is offline", s.switchOffDevice},
		{"the backend restarts", s.restart},
		{"the database fails", s.failDatabase},
		{"a device is revoked", s.revokeDevice},
	}
	for _, step := range steps {
		err := step.run(ctx)
		if err == nil {
			err = s.awaitArrival(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Fprintf(s.out, "%s: everything has arrived (readings: %d, commands: %d, for each of %d devices)\n",
			step.name, len(s.devices[0].sent), len(s.commands), len(s.devices))
	}
	return nil
}

// exchange begins to send readings and a command for each device.
func (s *scenario) exchange(ctx context.Context) error {
	s.sendCommands(ctx)
	return s.sendReadings(ctx)
}

// sendCommands checks in the background that each device answers, and has run every command once and in order.
func (s *scenario) sendCommands(ctx context.Context) {
	celsius := 18 + len(s.commands)
	s.commands = append(s.commands, celsius)
	s.answers = make(chan error, len(s.devices))
	s.pending = len(s.devices)
	for i, d := range s.devices {
		go func() {
			settings, err := s.setThermostat(ctx, i, d.identity.Public(), celsius)
			if err == nil && !slices.Equal(settings, s.commands) {
				err = fmt.Errorf("a device has the settings %v instead of %v", settings, s.commands)
			}
			s.answers <- err
		}()
	}
}

// awaitAnswers waits until only so many commands are left.
func (s *scenario) awaitAnswers(left int) (err error) {
	for ; s.pending > left && err == nil; s.pending-- {
		err = <-s.answers
	}
	return err
}

func (s *scenario) sendReadings(ctx context.Context) error {
	for range 5 {
		for _, d := range s.devices {
			err := d.sendReading(ctx)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// switchOffDevice has the command for one device wait at the relay until the others have answered theirs.
func (s *scenario) switchOffDevice(ctx context.Context) error {
	d := s.devices[0]
	err := d.shutdown(ctx)
	if err != nil {
		return err
	}
	s.sendCommands(ctx)
	return errors.Join(s.awaitAnswers(1), d.start(ctx))
}

// restart stops and starts one replica after another, while letters are on their way.
func (s *scenario) restart(ctx context.Context) error {
	err := s.exchange(ctx)
	if err != nil {
		return err
	}
	for i := range s.replicas {
		err = s.stopReplica(ctx, i)
		if err != nil {
			return err
		}
		err = s.sendReadings(ctx)
		if err != nil {
			return err
		}
		if len(s.replicas) > 1 {
			err = s.awaitArrival(ctx)
			if err != nil {
				return err
			}
			fmt.Fprintf(s.out, "replica %d is down: the other has done its work\n", i)
		}
		err = s.startReplica(ctx, i)
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *scenario) failDatabase(ctx context.Context) error {
	s.config.db.setDown(true)
	defer s.config.db.setDown(false)
	err := s.exchange(ctx)
	s.outage()
	return err
}

func (s *scenario) revokeDevice(ctx context.Context) error {
	revoked := s.devices[0]
	err := s.replicas[0].Load().revoke(ctx, revoked.client.Key())
	if err != nil {
		return err
	}
	select {
	case <-revoked.client.Done():
	case <-ctx.Done():
		return fmt.Errorf("the device is still running: %w", ctx.Err())
	}
	s.devices = s.devices[1:]
	_ = revoked.client.Close() // Shutdown would fail if the receipt of a reading is still missing
	err = revoked.store.Close()
	if err != nil {
		return err
	}
	return s.exchange(ctx)
}

// awaitArrival waits until the database has exactly the readings that were sent, and all commands have been answered.
func (s *scenario) awaitArrival(ctx context.Context) error {
	for _, d := range s.devices {
		for {
			readings := s.config.db.readingsOf(d.client.Key())
			if slices.Equal(readings, d.sent) {
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("only the readings %v have arrived: %w", readings, ctx.Err())
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	return s.awaitAnswers(0)
}
