package delivery

import (
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A backlogReader is the goroutine that queues a recipient's inbox for its consuming session,
// deletes the entries that have been delivered, and resumes live delivery once it has caught up. It
// belongs to one generation rather than to a session, since a session may leave and come back.
type backlogReader struct {
	recipient  *recipient
	session    *Session
	entries    *sendq.Entries
	progress   <-chan struct{} // progress is signaled when the session's queue makes progress.
	generation uint64
	confirm    confirmation
	next       uint64 // the first entry that has not been read
	done       chan struct{}
}

// A confirmation tells a session, once, how many entries were in the inbox when it logged in.
type confirmation struct {
	call    func(queued int) // may be nil
	claimed time.Time
	queued  int
}

func (c *confirmation) send() {
	if c.call != nil {
		c.call(c.queued)
		c.call = nil
	}
}

// ensureReader starts a reader for the consumer, unless one is running. The caller holds mu.
func (rc *recipient) ensureReader() {
	if rc.reader == nil {
		rc.startReader(confirmation{})
	}
}

// startReader starts a reader for the consumer. It first waits for the earlier readers of the
// address and of the session, which delete what they have delivered. The caller holds mu.
func (rc *recipient) startReader(confirm confirmation) {
	s := rc.consumer
	if s.isWorker() {
		return
	}
	earlier := [...]*backlogReader{rc.reader, s.formerReader.Swap(nil)}
	b := &backlogReader{
		recipient: rc, session: s, entries: s.queue.Entries(), progress: s.queue.Progress(sendq.BacklogWaiter),
		generation: rc.flow.generation, confirm: confirm, next: rc.flow.cursor, done: make(chan struct{}),
	}
	rc.reader = b
	if rc.router.isShared() {
		s.readerDone.Store(&b.done)
	}
	if rc.wake == nil {
		rc.wake = make(chan struct{}, 1)
	}
	rc.retain()
	rc.router.config.Tasks.Go(func() {
		defer rc.release()
		defer close(b.done)
		defer s.queue.EndProgress(sendq.BacklogWaiter)
		for _, other := range earlier {
			if other != nil {
				<-other.done
			}
		}
		b.run()
	})
}

func (b *backlogReader) run() {
	b.next = max(b.next, b.entries.ResumePoint(1))
	for {
		b.readNew()
		finished, readAgain := b.advance()
		if finished {
			return
		}
		if !readAgain {
			select {
			case <-b.recipient.wake:
			case <-b.progress:
			}
		}
	}
}

// readNew queues the entries that have not been read yet, if the flow allows it.
func (b *backlogReader) readNew() {
	rc := b.recipient
	rc.mu.Lock()
	flow := rc.flow
	if flow.generation == b.generation {
		rc.flow.unread = false
	}
	// Copies of queued messages must not be read. No new ones are made during the backlog phase,
	// and only this goroutine ends that.
	lastCopy, storingCopies := b.entries.LastCopy()
	rc.mu.Unlock()

	b.deleteDelivered()
	if flow.generation != b.generation || flow.phase != backlog || storingCopies {
		return
	}
	b.next = max(b.next, lastCopy+1)
	if err := b.queueEntries(); err != nil {
		rc.router.config.StoreFailed(err)
		b.session.conn.End(err)
		b.awaitDetach()
	}
	if flow.inFlight == 0 {
		b.next = max(b.next, flow.lastSeq+1) // any entries not seen are expired, leased or deleted
	}
	b.deleteDelivered()
}

// awaitDetach waits until the session, which is ending, no longer consumes the inbox.
func (b *backlogReader) awaitDetach() {
	for rc := b.recipient; ; {
		rc.mu.Lock()
		current := rc.flow.generation == b.generation
		rc.mu.Unlock()
		if !current {
			return
		}
		select {
		case <-b.progress:
		case <-b.session.conn.Ended():
			return
		}
	}
}

// advance updates the flow after a pass over the inbox, and decides what the reader does next.
func (b *backlogReader) advance() (finished, readAgain bool) {
	if f := b.session.flusher; f.Hold() {
		defer f.Release()
	}
	rc, flow := b.recipient, &b.recipient.flow
	rc.mu.Lock()
	defer rc.mu.Unlock()
	current := flow.generation == b.generation
	if current && flow.catchUp(b.next) {
		b.confirm.send() // Send the confirmation under the lock, so that it precedes live messages.
	}
	if current && flow.phase != live {
		return false, flow.inFlight == 0
	}
	if b.entries.Outstanding() {
		return false, false
	}
	b.entries.ForgetCopies()
	if current && flow.rescan { // safe now that no entry is both queued and in the inbox
		flow.rescan, b.next = false, 1
		flow.divert()
		return false, flow.inFlight == 0
	}
	b.entries.ResumePoint(b.next)
	if current && rc.router.isShared() {
		flow.cursor = b.next
	}
	if rc.reader == b {
		rc.reader, rc.wake = nil, nil // the earlier readers have ended too
	}
	return true, false
}

// queueEntries queues entries until there are no more, or the session has left.
func (b *backlogReader) queueEntries() error {
	config := &b.recipient.router.config
	for e, err := range config.Inbox.Entries(config.Context, b.recipient.addr, b.next) {
		if err != nil {
			return err
		}
		if e.Stored.After(b.confirm.claimed) {
			b.confirm.send()
		}
		m, meta := b.recipient.router.Open(e)
		e.ID = m.ID
		if !b.entries.Skipped(e) && !b.queueEntry(&m, meta) {
			break
		}
		b.next = e.Seq + 1
	}
	return nil
}

// queueEntry waits for room and queues m, unless it is unfit. It returns false if the session has
// left.
func (b *backlogReader) queueEntry(m *msg.Message, meta sendq.Meta) bool {
	for {
		switch b.push(m, meta) {
		case sendq.NeedsFlush:
			go b.session.queue.Flush() // so that the entries that are already at hand join this write
			fallthrough
		case sendq.Pushed:
			b.confirm.queued++
			return true
		case sendq.Unfit:
			return true
		case sendq.Stopped:
			return false
		}
		select {
		case <-b.progress:
		case <-b.session.conn.Ended():
			return false
		}
		b.deleteDelivered()
	}
}

func (b *backlogReader) push(m *msg.Message, meta sendq.Meta) sendq.Result {
	rc, queue := b.recipient, b.session.queue
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.flow.generation != b.generation {
		return sendq.Stopped
	}
	if s := queue.Status(); s.Bytes-s.WildcardBytes >= rc.router.config.FlushBytes {
		return sendq.Full
	}
	return queue.PushDirect(m, meta)
}

func (b *backlogReader) deleteDelivered() {
	if seqs := b.entries.TakeDelivered(); len(seqs) > 0 {
		b.recipient.deleteDelivered(seqs...)
	}
}

// Open returns the message in an entry. The message shares memory with the entry.
func (r *Router) Open(e *inbox.Entry) (msg.Message, sendq.Meta) {
	m := msg.Message{To: e.To, From: e.From, ID: e.ID, Form: e.Form, Flags: e.Flags, Data: e.Data}
	if ids, ok := r.config.Extension(e.To.Realm).(idMapper); ok {
		m.ID = ids.MessageID(e)
	}
	return m, sendq.Meta{Seq: e.Seq, Received: r.sinceStart(e.Stored)}
}
