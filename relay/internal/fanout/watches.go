package fanout

import (
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Watches tells members whether the addresses that they watch are online. An address is online while
// one of its sessions is visible. It is safe for concurrent use.
type Watches struct {
	// Hides reports whether an address hides from a watcher although it is visible. It is called
	// under the lock.
	Hides func(subject, watcher msg.Address) bool

	mu       sync.Mutex
	subjects map[msg.Address]*subject
}

// A subject is an address that is visible or watched.
type subject struct {
	address   msg.Address
	elsewhere bool             // it is visible on another server
	visible   int              // sessions
	watchers  map[*Member]bool // whether the watcher was last told "online"
	retry     *time.Timer      // retry tries again to tell the watchers that had no room. It is nil if no retry is due.
}

// SetVisible sets whether m makes its address visible; see also [Groups.VisibilityChanged]. It
// applies any change in the results of Hides for that address, too.
func (w *Watches) SetVisible(m *Member, visible bool) {
	address := m.Conn.Address()
	if a := m.visibleAs.Load(); a != nil {
		address = *a // m may have given it up
	}
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.subject(address)
	switch was := m.Visible(); {
	case visible && !was:
		s.visible++
		m.visibleAs.Store(&s.address)
	case !visible && was:
		s.visible--
		m.visibleAs.Store(nil)
	}
	w.update(s, m.Flusher)
	w.prune(s)
}

// Watch makes m watch an address. confirm is called under the lock, with its current state.
func (w *Watches) Watch(m *Member, address msg.Address, confirm func(online bool)) error {
	return w.WatchWith(m, address, false, confirm)
}

// WatchWith is Watch for an address that may be visible on another server.
func (w *Watches) WatchWith(m *Member, address msg.Address, elsewhere bool, confirm func(online bool)) error {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if m.watching[address] == nil && reached(len(m.watching), m.Limits.Watches) {
		return m.exceeded("Watches", nil)
	}
	s := w.subject(address)
	if s.elsewhere != elsewhere {
		s.elsewhere = elsewhere
		w.update(s, m.Flusher)
	}
	if m.watching == nil {
		m.watching = make(map[msg.Address]*subject)
	}
	if s.watchers == nil {
		s.watchers = make(map[*Member]bool)
	}
	m.watching[s.address] = s
	s.watchers[m] = w.isOnline(s, m)
	confirm(s.watchers[m])
	return nil
}

// SetElsewhere records whether a watched address is visible on another server. Like SetVisible, it
// applies any change in the results of Hides.
func (w *Watches) SetElsewhere(address msg.Address, elsewhere bool) {
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.subjects[address]; s != nil {
		s.elsewhere = elsewhere
		w.update(s, &f)
	}
}

// Lookup reports whether an address is visible on this server, and whether it is watched here.
func (w *Watches) Lookup(address msg.Address) (visible, watched bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.subjects[address]
	return s != nil && s.visible > 0, s != nil && len(s.watchers) > 0
}

// Watched returns the addresses that are watched on this server.
func (w *Watches) Watched() (addresses []msg.Address) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for address, s := range w.subjects {
		if len(s.watchers) > 0 {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// Unwatch ends a watch, if m has it.
func (w *Watches) Unwatch(m *Member, address msg.Address) {
	s := m.watching[address]
	if s == nil {
		return
	}
	delete(m.watching, address)
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(s.watchers, m)
	w.prune(s)
}

// Remove ends the watches and the visibility of m.
func (w *Watches) Remove(m *Member) {
	for address := range m.watching {
		w.Unwatch(m, address)
	}
	if m.Visible() {
		w.SetVisible(m, false)
	}
}

// The callers of the following methods hold mu.

func (w *Watches) subject(address msg.Address) *subject {
	s := w.subjects[address]
	if s == nil {
		if w.subjects == nil {
			w.subjects = make(map[msg.Address]*subject)
		}
		address.Name = strings.Clone(address.Name) // it may point into a read buffer
		s = &subject{address: address}
		w.subjects[address] = s
	}
	return s
}

func (w *Watches) prune(s *subject) {
	if s.visible == 0 && len(s.watchers) == 0 {
		if s.retry != nil {
			s.retry.Stop()
		}
		delete(w.subjects, s.address)
	}
}

func (w *Watches) isOnline(s *subject, watcher *Member) bool {
	return (s.visible > 0 || s.elsewhere) && !w.Hides(s.address, watcher.Conn.Address())
}

// update notifies the watchers for which the state of s has changed.
func (w *Watches) update(s *subject, f *sendq.Flusher) {
	for m, told := range s.watchers {
		online, kind := w.isOnline(s, m), msg.NoticeOffline
		if online {
			kind = msg.NoticeOnline
		}
		switch {
		case online == told:
		case m.notifyPaced(msg.Notice{Kind: kind, Peer: s.address}, f):
			s.watchers[m] = online
		case s.retry == nil:
			s.retry = time.AfterFunc(pacingDelay, func() { w.retry(s) })
		}
	}
}

func (w *Watches) retry(s *subject) {
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	w.mu.Lock()
	defer w.mu.Unlock()
	s.retry = nil
	w.update(s, &f)
}
