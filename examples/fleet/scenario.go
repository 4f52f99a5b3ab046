package main

import (
	"context"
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
	commands []string // sent to each device so far
}

func (s *scenario) run(ctx context.Context) error {
	steps := []struct {
		name string
		run  func(context.Context) error
	}{
		{"all is well", s.exchange},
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

// exchange queues readings and a command for each device.
func (s *scenario) exchange(ctx context.Context) error {
	command := fmt.Sprintf("set the thermostat to %d", 18+len(s.commands))
	s.commands = append(s.commands, command)
	for _, d := range s.devices {
		err := s.replicas[0].Load().sendCommand(ctx, d.client.Key(), command)
		if err != nil {
			return err
		}
	}
	return s.sendReadings(ctx)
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

// awaitArrival waits until the database has exactly the readings that were sent, and each device has run all commands.
func (s *scenario) awaitArrival(ctx context.Context) error {
	for _, d := range s.devices {
		for {
			readings := s.config.db.readingsOf(d.client.Key())
			commands := d.commandsRun()
			if slices.Equal(readings, d.sent) && slices.Equal(commands, s.commands) {
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("only the readings %v and the commands %q have arrived: %w", readings, commands, ctx.Err())
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	return nil
}
