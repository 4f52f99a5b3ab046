//go:build long || medium

package scenario

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/push"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webpush"
)

const day, year = 24 * time.Hour, 365 * day

var writerID, readerID, newcomerID = testenv.NumberedIdentity(2), testenv.NumberedIdentity(3), testenv.NumberedIdentity(4)

// A boot is one run of a private relay, in a bubble of its own.
type boot struct {
	*world
	db   *disk.DB
	node *node.Node
}

// A machine has what outlasts its boots.
type machine struct {
	dir    string
	group  *client.Group // only for its name
	stores map[crypto.PublicKey]inbox.State
}

type everybody struct{}

func (everybody) Authenticate(context.Context, relay.Credentials) (relay.Permit, error) {
	return relay.Permit{Sponsor: "everybody"}, nil
}

func (everybody) AuthenticateSponsor(context.Context, string) (relay.Permit, error) {
	return relay.Permit{Sponsor: "everybody"}, nil
}

func (everybody) CheckPush(context.Context, relay.PushInfo) error { return nil }

// wrapped is a disk store that shows its doubts only through inbox.Wrap.
type wrapped struct{ withInbox }

func (s wrapped) State() inbox.State { return struct{ inbox.State }{s.DB.State()} }

// bootAt runs the relay with a clock that is later than the start of all bubbles by offset.
func (m *machine) bootAt(t *testing.T, offset time.Duration, f func(*boot)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(offset)
		db, err := disk.Open(m.dir, nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		identity := testenv.NumberedIdentity(1)
		pusher, err := webpush.New(identity, webpush.Options{Contact: "mailto:ops@example.org"})
		require.NoError(t, err)
		n, err := node.New(node.Config{
			Identity: identity, Store: wrapped{withInbox{db, inbox.Wrap(db.Inbox(), encryption(t))}},
			Access: everybody{}, Guests: true, Push: pusher, Logger: quiet,
			Limits: relay.Limits{LogTTL: year / 4, FileTTL: year / 4, Dialects: map[string]relay.DialectLimits{"brep": {InboxTTL: year / 52}}},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = n.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()
		w := &world{t: t, ctx: ctx, stores: m.stores, network: newNetwork()}
		go func() { _ = n.Serve(w.network, "brep") }()
		f(&boot{w, db, n})
	})
}

// newMachine stores one of everything that expires, and returns the keys of the State.
func newMachine(t *testing.T) (m *machine, keys []string) {
	m = &machine{dir: t.TempDir(), stores: make(map[crypto.PublicKey]inbox.State)}
	m.bootAt(t, 0, func(b *boot) {
		writer, reader := b.connect(writerID), b.connect(readerID)
		group, err := writer.NewGroup(b.ctx)
		require.NoError(b.t, err)
		m.group = group
		require.NoError(b.t, group.Add(b.ctx, reader.Key()))
		ref, err := files.Put(b.ctx, writer, strings.NewReader("photo"), nil)
		require.NoError(b.t, err)
		require.NoError(b.t, b.openChat(writer, group).Append(b.ctx, []byte(ref.String())))
		b.pageBackwards(b.openChat(reader, group))
		_, err = group.NewLink(b.ctx, client.LinkOptions{})
		require.NoError(b.t, err)
		require.NoError(b.t, writer.UpdateRecord(b.ctx, "setting", func([]byte) ([]byte, error) { return []byte("on"), nil }))
		subscriber := b.connect(testenv.NumberedIdentity(5)) // nobody writes to it, so no push is sent
		require.NoError(b.t, push.Subscribe(b.ctx, subscriber, push.Subscription{Endpoint: "https://push.example/x"}))
		b.banForAWeek("first")
		require.NoError(b.t, reader.Close())
		time.Sleep(time.Second)
		b.send(writer, reader.Key(), "waiting")
		time.Sleep(time.Second)
		keys = b.stateKeys()
	})
	return m, keys
}

func (b *boot) banForAWeek(subject string) {
	_, err := b.node.Server().Ban(b.ctx, relay.Ban{Subject: subject, Until: time.Now().Add(7 * day)})
	require.NoError(b.t, err)
}

func (b *boot) stateKeys() (keys []string) {
	skip := func(*inbox.Entry, bool) error { return nil }
	err := b.db.Export(b.ctx, skip, func(bucket string, item inbox.Item) error {
		keys = append(keys, bucket+"/"+item.Key)
		return nil
	})
	require.NoError(b.t, err)
	return keys
}

// beUsed makes the requests that erase expired things on their way.
func (b *boot) beUsed() {
	newcomer := b.connectWith(newcomerID, nil)
	_, err := files.Put(b.ctx, newcomer, strings.NewReader("another"), nil)
	require.NoError(b.t, err)
	b.banForAWeek("second")
}

func TestWrongClockLosesNothing(t *testing.T) {
	t.Parallel()
	m, keys := newMachine(t)
	for _, run := range []struct{ ahead, duration time.Duration }{
		{year, 5 * time.Second}, {year, 50 * time.Minute}, {3 * year, 50 * time.Minute},
	} {
		m.bootAt(t, run.ahead, func(b *boot) {
			b.beUsed()
			time.Sleep(run.duration)
			require.Subset(b.t, b.stateKeys(), keys)
		})
	}
	m.bootAt(t, 2*time.Hour, func(b *boot) {
		reader := b.connect(readerID)
		require.Equal(b.t, "waiting", b.receive(reader))
		writer := b.connectWith(writerID, nil)
		texts, _ := b.pageBackwards(b.openChat(reader, b.firstGroup(writer)))
		require.Len(b.t, texts, 1)
		require.Equal(b.t, "photo", string(b.download(reader, texts[0])))
	})
}

func TestWrongClockBringsBackNoErasedLetter(t *testing.T) {
	t.Parallel()
	m, _ := newMachine(t)
	m.bootAt(t, year, func(b *boot) {
		require.NoError(b.t, b.connect(readerID).Erase(b.ctx))
		left, err := b.db.Messages(b.ctx, relay.KeyAddress(readerID.Public()))
		require.NoError(b.t, err)
		require.Empty(b.t, left)
	})
}

func TestLongPauseErasesAfterAnHour(t *testing.T) {
	t.Parallel()
	m, keys := newMachine(t)
	m.bootAt(t, 3*year, func(b *boot) {
		time.Sleep(65 * time.Minute)
		entries, _, err := b.db.Inbox().Totals(b.ctx)
		require.NoError(b.t, err)
		require.Equal(b.t, 1, entries, "only the sample of the encoding never expires")
		before, after := strings.Join(keys, "\n"), strings.Join(b.stateKeys(), "\n")
		for _, bucket := range []string{"\nfiles/", "push", "record", "pass"} {
			require.Contains(b.t, before, bucket)
			require.NotContains(b.t, after, bucket)
		}
	})
}

func TestJobWithoutStorageKeepsItsGroup(t *testing.T) {
	t.Parallel()
	m, _ := newMachine(t)
	for i := range time.Duration(3) {
		m.bootAt(t, (i+1)*372*day, func(b *boot) {
			time.Sleep(65 * time.Minute) // an expired roster would now be gone
			job := b.connectWith(readerID, nil)
			require.NoError(b.t, b.openChat(job, m.group).Append(b.ctx, []byte("alert")))
		})
	}
}
