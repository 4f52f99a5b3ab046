package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
)

// stateFileBytes is the default of Limits.FileStoreBytes for files in the State, whose size the relay cannot know.
const stateFileBytes = 1 << 30

// A fileOwner is a Store that has a place for files.
type fileOwner interface{ Files() blob.Store }

// chooseFiles implements the default of Config.Files. Files never get a place that is less durable than the chats
// that refer to them.
func (c *Config) chooseFiles() {
	owner, ownsFiles := c.Store.(fileOwner)
	switch {
	case c.Files != nil:
	case ownsFiles:
		c.Files = owner.Files()
	case c.Cluster != nil:
	case !inbox.IsDurable(c.Store.Inbox(), true): // it says so
		c.Files = new(blob.Memory)
	case !c.hasStateInMemory():
		c.Files = filestore.NewInState(c.Store.State(), c.hasDurableState())
		if c.Limits.FileStoreBytes <= 0 && c.Files.Durable() {
			c.Limits.FileStoreBytes = stateFileBytes
		}
	case !inbox.IsDurable(c.Store.Inbox(), c.Durable):
		c.Files = new(blob.Memory)
	}
}

func (c *Config) hasStateInMemory() bool {
	switch c.Store.State().(type) {
	case nil, *inbox.MemoryState:
		return c.Cluster == nil
	}
	return false
}

// checkFiles refuses durable files whose records might not be.
func (c *Config) checkFiles() error {
	switch {
	case c.Files == nil || !c.Files.Durable() || c.hasDurableState():
		return nil
	case c.Store.State() != nil && inbox.IsDurable(c.Store.Inbox(), true):
		return errors.New("the store for files is durable, but the inbox does not say that it is; " +
			"set Config.Durable, make it an inbox.DurabilityReporter, or if it is a wrapper, make that with inbox.Wrap")
	}
	return errors.New("Config.Files is durable, but a restart would lose the records of its files; use a durable Store or a Cluster")
}

// moveFilesFromState hands the files that the State has kept to a durable store that has been added since.
func moveFilesFromState(c *Config) error {
	_, stay := c.Files.(*filestore.InState)
	if stay || c.Files == nil || !c.Files.Durable() {
		return nil
	}
	found := false
	announce := sync.OnceFunc(func() {
		found = true
		c.Logger.Info("node: moving the files that the State has kept to the store for files")
	})
	err := filestore.NewInState(c.Store.State(), true).MoveTo(context.Background(), c.Files, announce)
	if err != nil && found { // a State that cannot be read at all does not prevent the start; the server reports it
		return fmt.Errorf("node: cannot move the files that the State has kept to the store for files: %w", err)
	}
	return nil
}
