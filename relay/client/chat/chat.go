// Package chat reads and writes a group's chat in the format of the web messenger, sotto post and sotto read
// (docs/spec/chat.md). A [Chat] is enough for a bot. An application that also shows earlier pages, gaps and deletions opens
// the log [LogName] with package history, and uses [MessagesOf] and [Message.Encode].
//
// A chat between two needs no package: its messages are letters with a text.
package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// titleWindow is how many of the latest entries Open searches for the title.
const titleWindow = 50

// ErrFileKept means that a message is deleted, but its file stays at the relay until it expires.
var ErrFileKept = errors.New("chat: the message is deleted, but its file is not erased")

// Options say what the other members see. A nil pointer means the zero value.
type Options struct {
	Name  string // of the writer
	Title string // of the group; by default, the one that the chat has
}

// A Chat is a member's handle for a group's chat. It needs no closing, and is safe for concurrent use. Its methods wait
// while the client is offline, and fail as those of [history.Log] do.
type Chat struct {
	client  *client.Client
	group   *client.Group
	log     *history.Log
	options Options
	end     history.Cursor

	mu    sync.Mutex
	title string // the latest that was read
}

// Open opens the chat of one of the client's groups. It tells the members the name and the title in o, unless the latest
// messages already do. It waits for the relay.
func Open(ctx context.Context, c *client.Client, group *client.Group, o *Options) (*Chat, error) {
	log, err := history.Open(ctx, group, LogName, nil)
	if err != nil {
		return nil, err
	}
	page, err := log.Latest(ctx, titleWindow)
	if err != nil {
		return nil, err
	}
	chat := &Chat{client: c, group: group, log: log, options: *cmp.Or(o, new(Options)), end: page.Cursor()}
	var told Message
	for _, e := range page.Entries {
		for _, m := range MessagesOf(e) {
			chat.noteTitle(m)
			if m.From == c.Key() {
				told = m
			}
		}
	}
	hasNewName := chat.options.Name != "" && chat.options.Name != told.Name
	hasNewTitle := chat.options.Title != "" && chat.options.Title != told.Title
	if hasNewName || hasNewTitle {
		_, err = chat.post(ctx, "", nil)
	}
	if err != nil {
		return nil, err
	}
	return chat, nil
}

// End returns the position at which the chat ended when it was opened.
func (c *Chat) End() history.Cursor { return c.end }

// Read yields the messages after a position, and then new ones as they are stored. The zero Cursor is the start. It includes
// the client's own messages, and leaves out introductions. The sequence ends as that of [history.Log.Read] does.
//
// Resuming at a message's Cursor repeats its entry if that has further messages, so that none is missed.
func (c *Chat) Read(ctx context.Context, from history.Cursor) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		before := from
		for e, err := range c.log.Read(ctx, from) {
			if err != nil {
				yield(Message{}, err)
				return
			}
			messages := MessagesOf(e)
			for _, m := range messages {
				c.noteTitle(m)
			}
			messages = slices.DeleteFunc(messages, Message.IsIntroduction)
			after := e.Cursor()
			for i, m := range messages {
				m.Cursor = before
				if i == len(messages)-1 {
					m.Cursor = after
				}
				if !yield(m, nil) {
					return
				}
			}
			before = after
		}
	}
}

// Post posts a text, and returns its message, without a Time, when the relay has stored it. If ctx is done first, it may
// still be posted. For a text that does not fit into [MaxSize], the error wraps [client.ErrTooLarge].
func (c *Chat) Post(ctx context.Context, text string) (Message, error) {
	if text == "" {
		return Message{}, errors.New("chat: the text of a message must not be empty")
	}
	return c.post(ctx, text, nil)
}

// PostFile stores a file as [files.Put] does, and posts it. The messenger previews it if its name or type is that of an image.
func (c *Chat) PostFile(ctx context.Context, content io.Reader, o *files.Options) (Message, error) {
	o = cmp.Or(o, new(files.Options))
	ref, err := files.Put(ctx, c.client, content, o)
	if err != nil {
		return Message{}, err
	}
	return c.post(ctx, "", &File{Ref: ref.String(), Name: o.Name, Size: ref.Size(), Type: o.Type, Erase: HideToken(c.group, ref)})
}

// Delete deletes a message for everybody, with any others of its entry, and then erases its file. The author, the owner and
// the admins may call it, also again after an error. If only the erasing fails, the error wraps [ErrFileKept].
func (c *Chat) Delete(ctx context.Context, m Message) error {
	err := c.log.Delete(ctx, m.ID)
	if err != nil || m.File == nil {
		return err
	}
	token, found := FindToken(c.client, m.From, m.File)
	if !found {
		return fmt.Errorf("%w: its author has not given this member the token", ErrFileKept)
	}
	err = files.Erase(ctx, c.client, token)
	if err != nil && !errors.Is(err, files.ErrNotFound) {
		return fmt.Errorf("%w: %w", ErrFileKept, err)
	}
	return nil
}

func (c *Chat) post(ctx context.Context, text string, file *File) (Message, error) {
	c.mu.Lock()
	m := Message{From: c.client.Key(), Name: c.options.Name, Title: cmp.Or(c.options.Title, c.title), Text: text, File: file}
	c.mu.Unlock()
	item := m.Encode()
	if len(item) > MaxSize {
		return Message{}, fmt.Errorf("%w: a chat message may have %d bytes; post a longer text as a file", client.ErrTooLarge, MaxSize)
	}
	post := c.log.Post
	if m.IsIntroduction() {
		post = c.log.PostQuiet
	}
	pending, err := post(ctx, item)
	if err == nil {
		err = pending.Wait(ctx)
	}
	if err != nil {
		return Message{}, err
	}
	m.ID = pending.ID
	return m, nil
}

// noteTitle remembers the title to repeat. It ignores a long one, with which a member could leave no room for a text.
func (c *Chat) noteTitle(m Message) {
	const maxTitle = 255
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.Title != "" && len(m.Title) <= maxTitle && (c.title == "" || m.From == c.group.Owner()) {
		c.title = m.Title
	}
}
