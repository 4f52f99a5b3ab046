package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// This file implements spec chat.md, "Deleting".

// ErrFileKept means that a message was deleted, but its file is still at the relay.
var ErrFileKept = errors.New("chat: the message is deleted, but its file is not erased")

// A Deletion says what has become of the files of a deleted entry.
type Deletion struct {
	ID     string
	Erased int // how many files are gone
	Kept   []KeptFile
}

// A KeptFile is a file that the client cannot erase. It stays at its relay.
type KeptFile struct {
	File   File
	Reason error
}

// Delete deletes a message for everybody, with any others of its entry, and erases their files. The author, the owner and the
// admins may call it, also again after an error; others get a [*client.RefusedError]. If the message is deleted but a file
// cannot be erased, the error wraps [ErrFileKept]. At a relay from which the group has moved, admins count as ordinary members.
func (c *Chat) Delete(ctx context.Context, m Message) error {
	deleted, err := c.deleteAll(ctx, []Message{m})
	if err == nil && len(deleted[0].Kept) > 0 {
		return fmt.Errorf("%w: %w", ErrFileKept, deleted[0].Kept[0].Reason)
	}
	return err
}

// DeleteByID is like Delete for the messages with some IDs. It first checks that the client may delete each that the relay has.
// It returns what it has deleted, also with an error. Files that cannot be erased are only listed there. For an ID that the chat
// has never had at this relay, as after a move, the error wraps [history.ErrNotFound].
func (c *Chat) DeleteByID(ctx context.Context, ids ...string) ([]Deletion, error) {
	targets := make([]Message, len(ids))
	for i, id := range ids {
		targets[i].ID = id
	}
	return c.deleteAll(ctx, targets)
}

// EraseUpload erases a file from [Chat.Upload] that is not going to be posted.
func (c *Chat) EraseUpload(ctx context.Context, file *File) error {
	whyKept, err := eraseFile(ctx, c.client, c.client.Key(), file)
	if whyKept != nil {
		return fmt.Errorf("chat: the file is not erased: %w", whyKept)
	}
	return err
}

// Erase erases the files of all messages, and then the whole chat at the relay. It returns the files that it cannot erase,
// ordered by name. Remove the members first, or a file that is posted meanwhile may stay. After an error, call it again.
// For anybody but the owner, the error is [client.ErrNotOwner].
func (c *Chat) Erase(ctx context.Context) ([]KeptFile, error) {
	if !c.isOwner() {
		return nil, client.ErrNotOwner
	}
	kept, err := c.eraseFiles(ctx) // files come first, because the log holds their tokens
	if err != nil {
		return nil, err
	}
	if err := c.log.Erase(ctx); err != nil {
		return nil, err
	}
	return kept, nil
}

// eraseFiles erases the files of all messages, and returns those that stay.
func (c *Chat) eraseFiles(ctx context.Context) ([]KeptFile, error) {
	kept := make(map[string]KeptFile) // by reference, since several messages can have one file
	for e, err := range c.log.Read(ctx, history.Cursor{}) {
		if err != nil {
			return nil, err
		}
		for _, m := range MessagesOf(e) {
			if m.File == nil {
				continue
			}
			whyKept, err := eraseFile(ctx, c.client, m.From, m.File)
			switch {
			case err != nil:
				return nil, err
			case whyKept != nil:
				kept[m.File.Ref] = KeptFile{File: *m.File, Reason: whyKept}
			default:
				delete(kept, m.File.Ref)
			}
		}
		if e.CaughtUp {
			break
		}
	}
	byName := func(a, b KeptFile) int { return cmp.Compare(a.File.Name, b.File.Name) }
	return slices.SortedFunc(maps.Values(kept), byName), nil
}

func (c *Chat) deleteAll(ctx context.Context, targets []Message) (deleted []Deletion, _ error) {
	if err := c.checkWriter(ctx); err != nil {
		return nil, err
	}
	entries, err := c.entriesOf(ctx, targets)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if err := c.checkDeleter(ctx, entry[0]); err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(slices.Concat(entries...), func(m Message) bool { return m.File != nil }) {
		return c.deleteTexts(ctx, entries)
	}
	for _, entry := range entries {
		d, err := c.deleteEntry(ctx, entry)
		if err != nil {
			return deleted, err
		}
		deleted = append(deleted, d)
	}
	return deleted, nil
}

// deleteTexts deletes entries that have no files, all in one call.
func (c *Chat) deleteTexts(ctx context.Context, entries [][]Message) (deleted []Deletion, _ error) {
	var ids []string
	for _, entry := range entries {
		ids = append(ids, entry[0].ID)
		deleted = append(deleted, Deletion{ID: entry[0].ID})
	}
	if err := c.log.Delete(ctx, ids...); err != nil {
		return nil, err
	}
	return deleted, nil
}

// lookupsAtOnce is how many entries are looked up together, so that their round trips overlap.
const lookupsAtOnce = 8

// entriesOf calls entryOf for each of targets, and returns the results in the same order.
func (c *Chat) entriesOf(ctx context.Context, targets []Message) (all [][]Message, _ error) {
	for some := range slices.Chunk(targets, lookupsAtOnce) {
		entries := make([][]Message, len(some))
		errs := make([]error, len(some))
		var lookups sync.WaitGroup
		for i, target := range some {
			lookups.Go(func() { entries[i], errs[i] = c.entryOf(ctx, target) })
		}
		lookups.Wait()
		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		all = append(all, entries...)
	}
	return all, nil
}

// entryOf returns all messages of a message's entry, or only that message if the relay no longer has the entry.
func (c *Chat) entryOf(ctx context.Context, m Message) ([]Message, error) {
	after, err := c.log.After(ctx, m.ID)
	if err != nil {
		return nil, err
	}
	page, err := c.log.UpTo(ctx, after, 1)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(page.Entries, func(e *history.Entry) bool { return e.ID == m.ID })
	if i < 0 {
		return []Message{m}, nil
	}
	return MessagesOf(page.Entries[i]), nil
}

// checkDeleter returns an error unless the client may delete a message. If its author is unknown, the log decides later.
func (c *Chat) checkDeleter(ctx context.Context, m Message) error {
	self := c.client.Key()
	if m.From == (crypto.PublicKey{}) || m.From == self || c.isOwner() {
		return nil
	}
	err := extension.PartsOf(c.group).Rosters.Compare(ctx, c.group.Owner(), c.group.ID())
	if err != nil {
		return err
	}
	var reason string
	switch {
	case !slices.Contains(c.group.Admins(), self):
		reason = "only its author, the owner and the admins may delete the message "
	case errors.As(c.group.Err(), new(*client.MovedError)):
		reason = "the group has moved, so only its author and the owner may delete the message "
	default:
		return nil
	}
	return &client.RefusedError{Code: frame.CodeDenied, Reason: reason + m.ID}
}

// deleteEntry erases the files of an entry, and then deletes it. In the other order, an interruption would lose their tokens.
func (c *Chat) deleteEntry(ctx context.Context, entry []Message) (Deletion, error) {
	d := Deletion{ID: entry[0].ID}
	for _, m := range entry {
		if m.File == nil {
			continue
		}
		whyKept, err := eraseFile(ctx, c.client, m.From, m.File)
		switch {
		case err != nil:
			return d, err
		case whyKept != nil:
			d.Kept = append(d.Kept, KeptFile{File: *m.File, Reason: whyKept})
		default:
			d.Erased++
		}
	}
	err := c.log.Delete(ctx, d.ID)
	if err != nil && d.Erased > 0 {
		return d, fmt.Errorf("chat: the file of %s is erased, but the message is not deleted: %w", d.ID, err)
	}
	return d, err
}

// eraseFile erases a file that author has posted, or says why it never can. An error means that it may work another time.
func eraseFile(ctx context.Context, c *client.Client, author crypto.PublicKey, file *File) (whyKept, err error) {
	ref, err := files.ParseRef(file.Ref)
	if err != nil {
		return errors.New("the message's reference to it is damaged"), nil
	}
	opened, err := files.Open(ctx, c, ref)
	switch {
	case err == nil:
		_ = opened.Close()
	case errors.Is(err, files.ErrOtherRelay):
		return errors.New("it is not at the group's relay"), nil
	}
	token, found := FindToken(c, author, file)
	switch {
	case found:
	case errors.Is(err, files.ErrNotFound):
		return nil, nil
	case file.Erase == "":
		return errors.New("the program that posted it has left no way to erase it"), nil
	default:
		return errors.New("only its uploader, and those who were admins when it was posted, can erase it"), nil
	}
	err = files.Erase(ctx, c, token)
	refused, _ := errors.AsType[*client.RefusedError](err)
	switch {
	case errors.Is(err, files.ErrNotFound):
		return nil, nil
	case errors.Is(err, files.ErrUnsupported), refused != nil && refused.Code == frame.CodeDenied:
		return fmt.Errorf("the relay does not erase it: %w", err), nil
	}
	return nil, err
}
