//go:build long || medium

package sweep

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// A scenario acts like an ordinary application: it repeats a call that returns a passing failure, and nothing else.
type scenario struct {
	*world
	alice, bob, guest *person // Alice owns the group and writes, and Bob reads
	banned, revoked   *person
	latecomer         *person // has the pass of a link that has ended

	group   *client.Group  // Alice's
	chat    *history.Log   // Alice's
	room    *client.Room   // Alice's
	cursor  history.Cursor // Bob's
	watch   *client.Watch  // Bob's, of Alice
	gaps    atomic.Int64   // in Bob's subscription and room
	deleted string         // the ID of an entry
	file    files.Ref
	setting atomic.Value // the last change of Alice's record that she has been told of
}

var steps = []struct {
	name string
	run  func(*scenario)
}{
	{"start", (*scenario).start},
	{"letters", (*scenario).exchangeLetters},
	{"jobs", (*scenario).submitJobs},
	{"topics", (*scenario).useTopics},
	{"group", (*scenario).makeGroup},
	{"file", (*scenario).storeFile},
	{"flag", (*scenario).changeApplication},
	{"records", (*scenario).keepRecords},
	{"guest", (*scenario).inviteGuest},
	{"ban", (*scenario).ban},
	{"reload", (*scenario).revoke},
	{"restart", (*scenario).restart},
	{"kept", (*scenario).checkWhatWasKept},
	{"push", (*scenario).writeToAbsent},
	{"return", (*scenario).comeBack},
	{"device", (*scenario).changeDevice},
	{"removal", (*scenario).remove},
	{"erasure", (*scenario).eraseAsOperator},
	{"readers", (*scenario).promoteAndDemote},
	{"move", (*scenario).moveAndReturn},
	{"pool", (*scenario).usePool},
	{"service", (*scenario).useService},
	{"idle", (*scenario).idle},
	{"clearing", (*scenario).clearRecords},
}

func runScenario(w *world) {
	s := &scenario{
		world: w,
		alice: w.newPerson("alice").withStore(), bob: w.newPerson("bob").withStore(), guest: w.newPerson("guest").withStore(),
		banned: w.newPerson("banned"), revoked: w.newPerson("revoked"), latecomer: w.newPerson("latecomer"),
	}
	for _, step := range steps {
		w.faults.beginStep(step.name)
		step.run(s)
		time.Sleep(200 * time.Millisecond) // so that the step's background calls count as its own
	}
	w.faults.beginStep("")
	s.latecomer.checkLockedOut()
	s.alice.write(s.bob, 1, client.NoWait())
	s.post(1)
	w.awaitArrival()
	w.check(s.bob.lastSuite.Load() == crypto.SuiteXWing, "letters are not sealed to the recipient's card")
}

func (s *scenario) start() {
	s.accounts.recipients = map[string]*relay.RecipientPermissions{s.bob.token: {Keys: [][32]byte{s.alice.key(), s.guest.key()}}}
	s.startRelay()
	s.alice.start()
	s.alice.work()
	s.bob.start()
	s.bob.readLetters()
}

func (s *scenario) exchangeLetters() {
	s.alice.write(s.bob, 3, client.NoWait())
	s.bob.write(s.alice, 1, client.Until(client.Stored))
}

func (s *scenario) useTopics() {
	receive := func(p *client.Publication) {
		if p.Gap {
			s.gaps.Add(1)
		} else {
			s.stream(p.Topic).receive(string(p.Data))
		}
	}
	follow(s.bob, "a topic", s.subscribe("news").Messages, receive)
	follow(s.bob, "a room", s.join(s.bob).Messages, receive)
	s.room = s.join(s.alice)
	s.watch = get(s.world, "watch", func(ctx context.Context) (*client.Watch, error) { return s.bob.Watch(ctx, s.alice.key()) })
	follow(s.bob, "presence", s.watch.Changes, func(client.Presence) {})
	s.publish(2)
	s.do("retain a value", func(ctx context.Context) error {
		_, err := s.alice.Publish(ctx, "status", []byte("retained"), client.Retain())
		return err
	})

	err := s.try(func(ctx context.Context) error {
		_, err := s.bob.Subscribe(ctx, forbiddenTopic)
		return err
	})
	s.check(isRefusal(err, frame.CodeDenied), "a forbidden subscription got error %v", err)

	var players sync.WaitGroup
	for _, p := range []*person{s.alice, s.bob} {
		players.Go(func() {
			err := s.try(func(ctx context.Context) error {
				_, err := p.FindMatch(ctx, "chess")
				return err
			})
			s.check(err == nil, "cannot find a match: %v", err)
		})
	}
	players.Wait()
}

func (s *scenario) subscribe(topic string) *client.Subscription {
	return get(s.world, "subscribe", func(ctx context.Context) (*client.Subscription, error) {
		return s.bob.Subscribe(ctx, topic)
	})
}

func (s *scenario) join(p *person) *client.Room {
	return get(s.world, "join a room", func(ctx context.Context) (*client.Room, error) { return p.JoinRoom(ctx, "lobby") })
}

// publish waits for the arrival, since nothing is promised to a subscriber who is disconnected later.
func (s *scenario) publish(n int) {
	s.send("publish", s.stream("news"), n, func(ctx context.Context, text string) error {
		_, err := s.alice.Publish(ctx, "news", []byte(text), client.NoWait())
		return err
	})
	s.send("send to a room", s.stream("lobby"), n, func(ctx context.Context, text string) error {
		_, err := s.room.Send(ctx, []byte(text), client.NoWait())
		return err
	})
	s.awaitArrival()
}

func (s *scenario) makeGroup() {
	s.group = get(s.world, "make a group", s.alice.NewGroup)
	s.chat = s.openChat(s.alice)
	s.do("add a member", func(ctx context.Context) error { return s.group.Add(ctx, s.bob.key()) })
	s.await("Bob is a member", func() bool { return s.groupOf(s.bob).Err() == nil })
	chat := s.followChat()
	s.deleted = s.post(3)
	s.do("subscribe to pushes", func(ctx context.Context) error {
		subscription := push.Subscription{Endpoint: "https://push.example/bob", Logs: []*history.Log{chat}}
		return push.Subscribe(ctx, s.bob.Client, subscription)
	})
	s.do("silence other devices", func(ctx context.Context) error { // Bob's own pushes must go on
		_, err := push.SilenceOthers(ctx, s.bob.Client)
		return err
	})
	s.awaitArrival()
	s.do("delete an entry", func(ctx context.Context) error { return s.chat.Delete(ctx, s.deleted) })
}

func (s *scenario) groupOf(p *person) *client.Group { return p.Group(s.group.Owner(), s.group.ID()) }

func (s *scenario) openChat(p *person) *history.Log {
	return get(s.world, "open the log of "+p.name, func(ctx context.Context) (*history.Log, error) {
		return history.Open(ctx, s.groupOf(p), "chat", nil)
	})
}

func (s *scenario) followChat() *history.Log {
	chat := s.openChat(s.bob)
	read := func(ctx context.Context) iter.Seq2[*history.Entry, error] { return chat.Read(ctx, s.cursor) }
	follow(s.bob, "the log", read, func(e *history.Entry) {
		if e.Gap {
			s.logGaps.Add(1)
		}
		s.cursor = e.Cursor()
		for _, item := range e.Items {
			s.stream("chat").receive(string(item))
		}
	})
	return chat
}

// post queues n entries, and returns the ID of the last.
func (s *scenario) post(n int) (id string) {
	s.send("post", s.stream("chat"), n, func(ctx context.Context, text string) error {
		pending, err := s.chat.Post(ctx, []byte(text))
		if err != nil {
			return err
		}
		id = pending.ID
		s.messages.Store(id, message{s.stream("chat"), text})
		s.alice.readers.Go(func() {
			if err := pending.Wait(s.alice.running); err != nil && s.alice.running.Err() == nil {
				s.failed.Store(pending.ID, err)
			}
		})
		return nil
	})
	return id
}

func (s *scenario) storeFile() {
	s.file = get(s.world, "store a file", func(ctx context.Context) (files.Ref, error) {
		return files.Put(ctx, s.alice.Client, strings.NewReader("content"), nil)
	})
}

func (s *scenario) readFile(ctx context.Context) ([]byte, error) {
	f, err := files.Open(ctx, s.bob.Client, s.file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

func (s *scenario) keepRecords() {
	follow(s.alice, "records", s.alice.RecordChanges, func(r client.Record) { s.setting.Store(string(r.Data)) })
	for _, value := range []string{"old", "new"} {
		s.do("update a record", func(ctx context.Context) error {
			return s.alice.UpdateRecord(ctx, "setting", func([]byte) ([]byte, error) { return []byte(value), nil })
		})
	}
	s.await("the change of the record is reported", func() bool { return s.setting.Load() == "new" })
}

func (s *scenario) inviteGuest() {
	link := get(s.world, "make a link", func(ctx context.Context) (*client.Link, error) {
		return s.group.NewLink(ctx, client.LinkOptions{})
	})
	s.guest.token = link.Pass()
	s.guest.start()
	s.guest.readLetters()
	request := get(s.world, "ask to join", func(ctx context.Context) (*client.PendingJoin, error) {
		return s.guest.JoinGroup(ctx, link, "Guest")
	})
	get(s.world, "join by a link", request.Wait)
	s.latecomer.token = link.Pass()
	s.guest.write(s.bob, 1, client.NoWait())
	s.awaitArrival()
	s.do("block", func(ctx context.Context) error { return s.bob.Block(ctx, s.guest.key()) })
}

func (s *scenario) ban() {
	defer get(s.world, "log in", s.banned.connect).Close()
	get(s.world, "ban", func(ctx context.Context) (admin.Banned, error) {
		return s.node.Load().Admin().Ban(ctx, admin.Target{Address: relay.KeyAddress(s.banned.key())}, 0)
	})
	s.checkThrownOut(s.banned)
}

func (s *scenario) revoke() {
	defer get(s.world, "log in", s.revoked.connect).Close()
	s.accounts.revoked.Store(s.revoked.token, true)
	s.do("reload", func(context.Context) error {
		before := s.faults.failed()
		err := s.node.Load().Reload()
		if err != nil && s.faults.failed() > before { // Reload leaves the cause to the log
			return errors.Join(err, faulty.ErrInjected)
		}
		return err
	})
	s.checkThrownOut(s.revoked)
}

func (s *scenario) checkThrownOut(p *person) {
	s.check(!s.node.Load().Server().Online(relay.KeyAddress(p.key())), "%s is still online", p.name)
}

func (s *scenario) restart() {
	s.await("Bob sees Alice", s.watch.Online)
	s.stopRelay()
	s.gaps.Store(0)
	var writing sync.WaitGroup
	// Even with NoWait, the write needs the relay if Bob has failed to publish his card.
	writing.Go(func() { s.alice.write(s.bob, 2, client.NoWait()) })
	synctest.Wait()
	s.post(1)
	s.startRelay()
	writing.Wait()
	s.banned.checkLockedOut()
	s.revoked.checkLockedOut()
	s.await("the subscription and the room are restored", func() bool { return s.gaps.Load() >= 2 })
	s.awaitArrival()
	s.await("the guest is back", s.guest.IsPrimary)
}

func (s *scenario) checkWhatWasKept() {
	s.publish(1)
	s.await("Bob sees Alice again", s.watch.Online)

	var retained atomic.Bool
	follow(s.bob, "a retained value", s.subscribe("status").Messages, func(p *client.Publication) {
		if string(p.Data) == "retained" {
			retained.Store(true)
		}
	})
	s.await("the retained value has arrived", retained.Load)

	content := get(s.world, "read the file", s.readFile)
	s.check(string(content) == "content", "the file has %q", content)
	stored := get(s.world, "list the files", func(ctx context.Context) (admin.FileList, error) {
		return s.node.Load().Admin().Files(ctx, 0)
	})
	s.check(stored.UnknownFiles == 0 && len(stored.Uploaders) == 1, "the operator sees the files %+v", stored)

	chat := s.openChat(s.guest)
	page := get(s.world, "read the end of the log", func(ctx context.Context) (*history.Page, error) {
		return chat.Latest(ctx, 10)
	})
	hasDeleted := slices.ContainsFunc(page.Entries, func(e *history.Entry) bool { return e.ID == s.deleted })
	s.check(!hasDeleted, "the log still has the deleted entry")
	s.check(len(page.Entries) >= 3-s.faults.overtaken(), "the log has only %d entries", len(page.Entries))

	err := s.try(func(ctx context.Context) error {
		_, err := s.guest.Send(ctx, s.bob.key(), client.Text("blocked"))
		return err
	})
	s.check(isRefusal(err, frame.CodeDenied), "a blocked letter got error %v", err)
}

func (s *scenario) writeToAbsent() {
	s.bob.stop()
	address := relay.KeyAddress(s.bob.key())
	n := s.node.Load()
	s.await("Bob is offline", func() bool { return !n.Server().Online(address) })

	s.pushes.Store(0)
	s.alice.write(s.bob, 3, client.NoWait())
	s.await("a letter is pushed", func() bool { return s.pushes.Load() > 0 })
	s.pushes.Store(0)
	s.post(1)
	s.await("an entry is pushed", func() bool { return s.pushes.Load() > 0 })

	get(s.world, "list the inboxes", func(ctx context.Context) (admin.InboxList, error) { return n.Admin().Inboxes(ctx, 10) })
	waiting := get(s.world, "list an inbox", func(ctx context.Context) ([]inbox.Message, error) {
		return n.Admin().Messages(ctx, address)
	})
	s.check(len(waiting) > 0, "the operator sees no waiting letter")
}

func (s *scenario) comeBack() {
	// Bob's program first exits without reading, so that a letter which was handed over returns to the inbox.
	s.bob.start()
	time.Sleep(100 * time.Millisecond)
	s.alice.write(s.bob, 1)
	s.bob.stop()

	// Alice's program exits with a letter and an entry that may not have been sent.
	s.alice.write(s.bob, 1, client.NoWait())
	s.post(1)
	s.alice.stop()
	s.alice.start()
	s.alice.work()
	s.group = s.groupOf(s.alice)
	s.chat = s.openChat(s.alice)
	setting := get(s.world, "read a record", func(ctx context.Context) ([]byte, error) {
		return s.alice.ReadRecord(ctx, "setting")
	})
	s.check(string(setting) == "new", "the record has %q", setting)

	s.bob.start()
	s.bob.readLetters()
	s.followChat()
	s.awaitArrival()
}

// changeDevice gives the guest a device that has nothing but its identity.
func (s *scenario) changeDevice() {
	s.guest.stop()
	s.guest.store = nil
	s.guest.token = ""
	s.guest.start()
	s.await("the new device has the group", func() bool { return s.groupOf(s.guest).Err() == nil })
}

func (s *scenario) remove() {
	s.do("remove a member", func(ctx context.Context) error { return s.group.Remove(ctx, s.guest.key()) })
	s.await("the guest knows of its removal", func() bool { return errors.Is(s.groupOf(s.guest).Err(), client.ErrRemoved) })
	s.guest.stop()

	s.do("erase the file", func(ctx context.Context) error { return files.Erase(ctx, s.alice.Client, s.file.Token()) })
	s.checkFileIsErased()
}

func (s *scenario) eraseAsOperator() {
	operator := s.node.Load().Admin()
	s.storeFile()
	get(s.world, "erase a key's files", func(ctx context.Context) (admin.ErasedFiles, error) {
		return operator.EraseUploads(ctx, admin.UploadFilter{Uploader: s.alice.key()})
	})
	s.checkFileIsErased()
}

func (s *scenario) checkFileIsErased() {
	err := s.try(func(ctx context.Context) error {
		_, err := s.readFile(ctx)
		return err
	})
	s.check(errors.Is(err, files.ErrNotFound), "reading an erased file got error %v", err)
}

// idle lets the relay do its periodic work.
func (s *scenario) idle() { time.Sleep(time.Minute) }

func (s *scenario) clearRecords() {
	operator := s.node.Load().Admin()
	get(s.world, "erase records", func(ctx context.Context) (int, error) {
		return operator.EraseRecords(ctx, admin.RecordFilter{Since: time.Now().AddDate(-1, 0, 0)})
	})
	left, err := operator.Records(context.Background(), 0)
	s.check(err == nil && left.Keys == 0, "%d keys still have records, with error %v", left.Keys, err)
}
