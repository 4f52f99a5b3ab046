// Package chat reads and writes a group's chat (docs/spec/chat.md). The commands sotto post and sotto read are built on it,
// and the web messenger on its counterpart in TypeScript.
//
// A bot needs only [Chat.Read] and [Chat.Post]. An application that shows a conversation begins with [Chat.Latest], and
// follows it with [Chat.Updates], which also reports deletions.
//
// A chat between two needs no package: its messages are letters with a text.
package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// titleWindow is how many of the latest entries Open searches for the title.
const titleWindow = 50

var errEmpty = errors.New("chat: the text of a message must not be empty")

// Options configure a Chat. A nil pointer means the zero value.
type Options struct {
	// Name is what the other members call the writer.
	Name string

	// Title is that of the group; by default, the one that the chat has. If the owner gives another, it renames the group.
	Title string

	// KnownTitle is what [Chat.Title] has returned earlier, for an application that stores it. It counts until a newer one
	// is read.
	KnownTitle Title

	// Lazy keeps Open from reading the latest messages and from posting an introduction. It suits a program that only posts,
	// or that has a position of its own. [Chat.End] is then the start of the chat.
	Lazy bool
}

// A Chat is a member's handle for a group's chat. It needs no closing, and is safe for concurrent use. Its methods wait
// while the client is offline, and fail as those of [history.Log] do. At a relay that the group has left, posting fails
// with a [*client.MovedError]. For a reader of a read-only group, posting, uploading and deleting fail with
// [client.ErrReadOnly].
type Chat struct {
	client  *client.Client
	group   *client.Group
	log     *history.Log
	options Options
	end     history.Cursor
	title   currentTitle
}

// Open opens the chat of one of the client's groups. It tells the members the name and the title in o, unless the latest
// messages already do. It waits for the relay.
func Open(ctx context.Context, c *client.Client, group *client.Group, o *Options) (*Chat, error) {
	log, err := history.Open(ctx, group, LogName, nil)
	if err != nil {
		return nil, err
	}
	o = cmp.Or(o, new(Options))
	chat := &Chat{client: c, group: group, log: log, options: *o}
	chat.title.noteLatest(o.KnownTitle)
	var told Message
	if !o.Lazy {
		told, err = chat.readEnd(ctx)
		if err != nil {
			return nil, err
		}
	}
	renames := chat.isOwner() && o.Title != "" && chat.title.choose(o.Title, time.Now())
	hasNewName := o.Name != "" && o.Name != told.Name
	hasNewTitle := o.Title != "" && o.Title != told.Title
	if !o.Lazy && !chat.isReader() && (renames || hasNewName || hasNewTitle) {
		err = chat.Introduce(ctx)
	}
	if err != nil {
		return nil, err
	}
	return chat, nil
}

// readEnd finds the end and the title, and returns the client's own latest message near the end, if there is one.
func (c *Chat) readEnd(ctx context.Context) (own Message, _ error) {
	page, err := c.log.Latest(ctx, titleWindow)
	if err != nil {
		return Message{}, err
	}
	c.end = page.Cursor()
	for _, e := range page.Entries {
		for _, m := range MessagesOf(e) {
			c.title.noteLatest(titleOf(m, c.group.Owner()))
			if m.From == c.client.Key() {
				own = m
			}
		}
	}
	return own, nil
}

func (c *Chat) isOwner() bool { return c.client.Key() == c.group.Owner() }

// End returns the position at which the chat ended when it was opened.
func (c *Chat) End() history.Cursor { return c.end }

// Title returns the group's title, according to what has been read so far.
func (c *Chat) Title() Title { return c.title.get() }

// Rename gives the group a title of 1 to 255 bytes. Members see it when they next read; their aliases do not change.
// For anybody but the owner, the error is [client.ErrNotOwner].
func (c *Chat) Rename(ctx context.Context, text string) error {
	if !c.isOwner() {
		return client.ErrNotOwner
	}
	if !isValidTitle(text) {
		return fmt.Errorf("chat: a title must be 1 to %d bytes of UTF-8", maxTitle)
	}
	title := c.Title().renamed(text, time.Now())
	_, err := c.post(ctx, Message{Name: c.options.Name, Title: title.Text, titleSerial: title.Serial})
	if err == nil {
		c.title.noteLatest(title)
	}
	return err
}

// Introduce tells the members the writer's name and the group's title, without a message or a notification.
// For a reader of a read-only group, it does nothing.
func (c *Chat) Introduce(ctx context.Context) error {
	_, err := c.post(ctx, c.newMessage("", nil))
	if errors.Is(err, client.ErrReadOnly) {
		return nil
	}
	return err
}

// Post posts a text, and returns its message, without a Time, when the relay has stored it. If ctx is done first, it may
// still be posted. For a text that does not fit into [MaxSize], the error wraps [client.ErrTooLarge].
//
// Unlike [client.Client.Send], it retries a temporary failure, for two minutes or the client's Config.RetryTimeout.
func (c *Chat) Post(ctx context.Context, text string) (Message, error) {
	if text == "" {
		return Message{}, errEmpty
	}
	return c.post(ctx, c.newMessage(text, nil))
}

// PostFile stores a file as [files.Put] does, and posts it. The messenger previews it if its name or type is that of an image.
func (c *Chat) PostFile(ctx context.Context, content io.Reader, o *files.Options) (Message, error) {
	file, err := c.Upload(ctx, content, o)
	if err != nil {
		return Message{}, err
	}
	return c.post(ctx, c.newMessage("", file))
}

// Upload stores a file as [files.Put] does, so that [Chat.Queue] can post it with a caption.
func (c *Chat) Upload(ctx context.Context, content io.Reader, o *files.Options) (*File, error) {
	refused := c.checkWriter(ctx) // which may also find a move
	err := c.group.Err()
	if errors.Is(err, client.ErrGroupElsewhere) || errors.Is(err, client.ErrRemoved) {
		return nil, err // the file could not be posted
	}
	if refused != nil {
		return nil, refused
	}
	o = cmp.Or(o, new(files.Options))
	ref, err := files.Put(ctx, c.client, content, o)
	if err != nil {
		return nil, err
	}
	return &File{Ref: ref.String(), Name: o.Name, Size: ref.Size(), Type: o.Type, Erase: HideToken(c.group, ref)}, nil
}

// Queue posts a text, a file from [Chat.Upload], or both. Unlike Post, it returns before the relay has stored the message,
// as [history.Log.Post] does, so that many can be on their way at once. Wait on the result for the outcome.
func (c *Chat) Queue(ctx context.Context, text string, file *File) (*history.Pending, error) {
	m := c.newMessage(text, file)
	if m.IsIntroduction() {
		return nil, errEmpty
	}
	return c.queue(ctx, m)
}

func (c *Chat) newMessage(text string, file *File) Message {
	m := Message{From: c.client.Key(), Name: c.options.Name, Text: text, File: file}
	title := c.Title()
	switch {
	case !c.isOwner():
		m.Title = cmp.Or(c.options.Title, title.Text)
	case title.ByOwner: // by repeating a member's title, the owner would let that member rename the group
		m.Title = title.Text
		m.titleSerial = title.Serial
	}
	return m
}

func (c *Chat) queue(ctx context.Context, m Message) (*history.Pending, error) {
	item := m.Encode()
	if len(item) > MaxSize {
		return nil, fmt.Errorf("%w: a chat message may have %d bytes, with the writer's name; post a longer text as a file",
			client.ErrTooLarge, MaxSize)
	}
	if m.IsIntroduction() {
		return c.log.PostQuiet(ctx, item)
	}
	return c.log.Post(ctx, item)
}

func (c *Chat) post(ctx context.Context, m Message) (Message, error) {
	pending, err := c.queue(ctx, m)
	if err == nil {
		err = pending.Wait(ctx)
	}
	if err != nil {
		return Message{}, err
	}
	m.ID = pending.ID
	return m, nil
}
