package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/state"
)

// deviceStart measures the milliseconds from the start of a member's device until it has the latest entry of each of its
// groups. The device is new, or has the groups stored. Nobody else is online.
func deviceStart(isNew bool) measurement {
	return func(t *trial) (sample, error) {
		err := startSotto(t, "ws", "", "--limits", "off")
		if err != nil {
			return sample{}, err
		}
		start := func(device string) (*client.Client, error) {
			store, err := state.Open(filepath.Join(t.dir, device))
			if err != nil {
				return nil, err
			}
			t.cleanup(func() { store.Close() })
			return sottoClients{noExtraCard: true, configure: func(c *client.Config) { c.Store = store }}.connect(t, t.users[1])
		}
		member, err := start("phone")
		if err != nil {
			return sample{}, err
		}
		err = joinGroups(t, member)
		if err != nil {
			return sample{}, err
		}
		device := "phone"
		if isNew {
			device = "laptop"
		}
		began := time.Now()
		member, err = start(device)
		if err != nil {
			return sample{}, err
		}
		err = readLatestEntries(t, member)
		return sample{value: time.Since(began).Seconds() * 1000}, err
	}
}

// joinGroups has a member join groups with one entry each, and closes its client.
func joinGroups(t *trial, member *client.Client) error {
	defer member.Close()
	owner, err := sottoClients{}.connect(t, t.users[0])
	if err != nil {
		return err
	}
	defer owner.Close()
	t.inParallel(t.deviceGroups, func(int) error {
		g, err := owner.NewGroup(t.ctx)
		if err != nil {
			return err
		}
		log, err := history.Open(t.ctx, g, benchName, nil)
		if err != nil {
			return err
		}
		t.check(log.Append(t.ctx, []byte("hello")))
		t.check(g.Add(t.ctx, member.Key()))
		_, err = history.Open(t.ctx, member.Group(g.Owner(), g.ID()), benchName, nil)
		return err
	})
	t.check(owner.SyncGroups(t.ctx))
	return member.SyncGroups(t.ctx)
}

func readLatestEntries(t *trial, member *client.Client) error {
	accepted, err := member.AcceptedGroups(t.ctx)
	if err != nil {
		return err
	}
	if len(accepted) != t.deviceGroups {
		return fmt.Errorf("the device has %d of its %d groups", len(accepted), t.deviceGroups)
	}
	t.inParallel(len(accepted), func(i int) error { return readLatestEntry(t.ctx, accepted[i].Group) })
	return nil
}

func readLatestEntry(ctx context.Context, g *client.Group) error {
	log, err := history.Open(ctx, g, benchName, nil)
	if err != nil {
		return err
	}
	page, err := log.Latest(ctx, 1)
	if err == nil && len(page.Entries) != 1 {
		err = fmt.Errorf("a group's latest page has %d entries instead of one", len(page.Entries))
	}
	return err
}
