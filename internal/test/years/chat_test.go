//go:build long || medium

package years

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// A view is what a device knows of a group.
type view struct {
	group   *group
	roster  int // it has at least this one
	cursor  history.Cursor
	read    []*message
	lastGap time.Time // when a gap or an expiry was last reported

	// withoutBlock is the client with which a member's new device has got its first roster. Until it is seen with another client
	// or roster, it may have only its part of the key block (spec groups.md, "Rosters").
	withoutBlock *client.Client
}

func (d *device) viewOf(g *group) *view {
	if d.view.group != g {
		d.view = view{group: g, roster: -1}
	}
	return &d.view
}

// handle returns the client's handle of the world's group.
func (d *device) handle() *client.Group {
	return d.client.Group(d.world.owner().key(), d.world.group.id)
}

func (d *device) openChat() (*chat.Chat, error) {
	return chat.Open(d.world.ctx(), d.client, d.handle(), &chat.Options{Lazy: true})
}

// useChat calls use where the person believes the group to be, and follows a move. It reports whether that has succeeded.
func (d *device) useChat(use func(*chat.Chat) error) bool {
	w, g := d.world, d.world.group
	at := g.current().at
	if !g.leadsToItsHost(d.groupAt) {
		d.groupAt = at // the owner has to tell the members
	}
	attempt := func() error {
		d.connect(d.groupAt)
		c, err := d.openChat()
		if err != nil {
			return err
		}
		return use(c)
	}
	err := attempt()
	if d.groupAt != at {
		moved, ok := errors.AsType[*client.MovedError](err)
		w.check(ok && moved.URL == at.url(), "%v is not told of the move, but gets error %v", d, err)
		d.groupAt = at
		err = attempt()
	}
	if !g.mustWorkFor(d) {
		w.note("  the relay may lack the latest roster; error %v", err)
		return err == nil
	}
	if errors.Is(err, client.ErrNoGroupKey) && slices.Contains(g.current().unsealed, d.person) {
		w.note("  %v lacks the key, so the owner comes online", d)
		w.owner().disconnect()
		w.owner().devices[0].connect(at)
		settle()
		err = attempt()
	}
	w.must(fmt.Sprint("use the chat on ", d), err)
	g.recordUse(d)
	return true
}

// readChat reads to the end of the chat, and checks that nothing is missing.
func (d *device) readChat(c *chat.Chat) error {
	w, g := d.world, d.world.group
	v := d.viewOf(g)
	before := v.read
	for update, err := range c.Updates(w.ctx(), v.cursor) {
		if err != nil {
			return err
		}
		w.check(!update.Gap || w.mayHaveGap(before, update.From), "%v is told of a gap, but nothing is missing", d)
		if update.Gap || update.Expired {
			v.lastGap = time.Now()
		}
		for _, post := range update.Messages {
			d.readPost(post)
		}
		v.cursor = update.Cursor
		if update.CaughtUp && d.at == g.current().at {
			break
		}
	}
	if !g.mustWorkFor(d) {
		return nil
	}
	for _, m := range w.messages {
		if g.keeps(m) {
			w.check(slices.Contains(v.read, m), "%v has not got post %s", d, m.text)
		}
	}
	return nil
}

// mayHaveGap reports whether a reader may have lost its place, or have missed a post: one after the last that it has read, or
// any of the author whose post comes next.
func (w *world) mayHaveGap(read []*message, author crypto.PublicKey) bool {
	return slices.ContainsFunc(w.messages, func(m *message) bool {
		if m.group != w.group || m.outcome == failed || w.group.keeps(m) {
			return false
		}
		return len(read) == 0 || !m.sent.Before(read[len(read)-1].sent) || m.from.key() == author && !slices.Contains(read, m)
	})
}

// skips reports whether a relay has confirmed a post between the last that has been read and the next, and no gap has
// been reported since.
func (w *world) skips(v *view, at *host, next *message) bool {
	read := v.read
	if len(read) == 0 || read[len(read)-1].outcome != confirmed {
		return false
	}
	return slices.ContainsFunc(w.messages, func(m *message) bool {
		isBetween := m.sent.After(read[len(read)-1].sent) && m.sent.Before(next.sent) && m.sent.After(v.lastGap)
		return m.group == w.group && m.at == at && m.outcome == confirmed && isBetween && !slices.Contains(read, m)
	})
}

func (d *device) readPost(post chat.Message) {
	w, g := d.world, d.world.group
	v := d.viewOf(g)
	m := w.arrived(post.Text)
	w.note("  %v reads post %s", d, m.text)
	w.check(m.mayBeReadBy(d.person), "%v reads post %s, which was written after the removal", d, m.text)
	w.check(m.mayBeStored(), "%v reads post %s of the reader %v", d, m.text, m.from)
	// See the end of "Gaps" in spec logs.md.
	mayRepeat := m.moves < g.current().moves && !slices.IsSortedFunc(v.read, func(a, b *message) int { return a.moves - b.moves })
	w.check(mayRepeat || !slices.Contains(v.read, m), "%v has got post %s twice", d, m.text)
	w.check(!w.skips(v, d.at, m), "%v has missed a post before %s, and is not told", d, m.text)
	v.read = append(v.read, m)
	if g.mustWorkFor(d) && d.at == g.current().at {
		w.check(post.Former != g.current().isWriter(m.from), "post %s of %v has Former = %v", m.text, m.from, post.Former)
	}
	if post.File == nil || !m.isPromised(w.lifetimes.file) {
		return
	}
	ref, err := files.ParseRef(post.File.Ref)
	w.must("parse a file's reference", err)
	f, err := files.Open(w.ctx(), d.client, ref)
	w.must("open a file", err)
	defer f.Close()
	content, err := io.ReadAll(f)
	w.check(string(content) == m.text, "the file of post %s has %q, with error %v", m.text, content, err)
}

func (d *device) writePost(c *chat.Chat) error {
	w, g := d.world, d.world.group
	m := w.newMessage(d.person, d.at)
	m.group = g
	m.moves = g.current().moves
	m.roster = max(0, d.at.knownRoster(g), d.viewOf(g).roster)
	var file *chat.File
	if w.oneIn(5) && d.at.node.Load() != nil {
		m.hasFile = true
		var err error
		file, err = c.Upload(w.ctx(), strings.NewReader(m.text), nil)
		if err != nil {
			return err
		}
	}
	pending, err := c.Queue(w.ctx(), m.text, file)
	if err == nil {
		err = pending.Wait(w.ctx())
	}
	w.note("  post %s: error %v", m.text, err)
	m.outcome = outcomeOf(err)
	return err
}

// postIfWriter is writePost, but takes the refusal of a reader for a success.
func (d *device) postIfWriter(c *chat.Chat) error {
	w, g := d.world, d.world.group
	err := d.writePost(c)
	if g.current().isWriter(d.person) {
		return err
	}
	w.check(err != nil || !g.mustWorkFor(d), "the reader %v has posted", d)
	if errors.Is(err, client.ErrReadOnly) {
		return nil
	}
	return err
}

func (w *world) lookAtChat() {
	if d := w.pickDevice(w.group.current().has); d != nil {
		w.note("%v looks at the chat", d)
		d.useChat(d.readChat)
	}
}

func (w *world) post() {
	if d := w.pickDevice(w.group.current().has); d != nil {
		w.note("%v posts", d)
		d.useChat(d.postIfWriter)
	}
}

// postDuringOutage leaves a post in a device's store, from where it may be sent years later.
func (w *world) postDuringOutage() {
	d := w.pickDevice(w.group.current().has)
	if d == nil {
		return
	}
	w.note("%v posts during an outage, and gives up", d)
	if !d.catchUp() {
		return
	}
	c, err := d.openChat()
	w.must("open the chat", err)
	d.at.stop()
	w.check(outcomeOf(d.writePost(c)) == unknown, "the outcome of the post must be unknown")
	d.hasQueuedPost = true
	d.disconnect()
	d.at.resume()
}

// runJob posts with nothing but a member's identity, even if that member is away.
func (w *world) runJob() {
	p := pick(w, w.group.current().members...)
	job := &device{person: p, name: fmt.Sprint(p, "-job"), isSecondary: true}
	w.note("%v posts", job)
	defer job.disconnect()
	job.useChat(job.postIfWriter)
}

// pry has a former member read what it can: on its device, or with a copy of its store from before the removal. That also
// presents the old roster to a relay that has none.
func (w *world) pry() {
	g := w.group
	kept := pick(w, g.keptCopies...)
	if kept == nil || g.current().has(kept.person) {
		return
	}
	d := pick(w, kept.devices...)
	if w.oneIn(2) {
		d = &device{person: kept.person, name: kept.name + "-copy", store: kept.store.clone(w), isSecondary: true}
		d.isDishonest = true
		defer d.disconnect()
	}
	w.note("%v tries to read after the removal", d)
	d.connect(g.current().at)
	c, err := d.openChat()
	if err == nil {
		err = d.readChat(c)
	}
	w.note("  error %v", err)
	w.check(err != nil || d.at.knownRoster(g) < g.latest(), "%v is still admitted to the chat", d)
}
