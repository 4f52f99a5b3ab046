package membership

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const kindText Kind = 200

func text(s string) Record { return Record{Kind: kindText, Body: Body{}.Text(s)} }

func join(t *testing.T, node *clustertest.Node) *Membership {
	member, err := node.Join(t.Context())
	require.NoError(t, err)
	m := New(Config{Member: member, State: node.State(), Traffic: new(Traffic), Log: slog.New(slog.DiscardHandler), Ended: func(error) {}})
	t.Cleanup(member.Leave)
	return m
}

// collect runs m, and returns the texts that it receives.
func collect(m *Membership) *[]string {
	texts := new([]string)
	m.Bus.Handle(kindText, func(in *Incoming) { *texts = append(*texts, in.Text()) })
	go m.Run()
	return texts
}

func TestRecordsAreCombinedWhileTheDatabaseIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		node := db.Node()
		m := join(t, node)
		observer, err := db.Node().Join(t.Context())
		require.NoError(t, err)
		defer observer.Leave()
		texts := collect(m)

		node.Pause()
		m.Bus.PublishOnce(text("a"))
		synctest.Wait()
		for _, s := range []string{"a", "b", "a", "b"} {
			m.Bus.PublishOnce(text(s)) // the first "a" is on its way, and does not count
		}
		m.Bus.Publish(text("b"))
		node.Resume()
		synctest.Wait()
		require.Equal(t, []string{"a", "a", "b", "b"}, *texts)

		_, _ = observer.Receive()
		second, err := observer.Receive()
		require.NoError(t, err)
		require.Equal(t, "\x01\x01\xc8\x02\x01a\x00\xc8\x02\x01b\x00\xc8\x02\x01b\x00", string(second.Payload), "this format is shared by versions")
	})
}

func TestRecordsThatCannotWaitAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := clustertest.New().Node()
		m := join(t, node)
		collect(m)
		node.Pause()
		large := Record{Kind: kindText, Body: make(Body, dropBytes/4)}
		for range 6 {
			m.Bus.PublishOrDrop(large)
			m.Bus.SendOrDrop(99, large)
		}
		require.EqualValues(t, 4, m.config.Traffic.DroppedRecords.Load())
		node.Disconnect()
		require.ErrorIs(t, m.Bus.WaitForRoom(m.Within(t.Context())), cluster.ErrUnavailable)
	})
}

func TestLaterVersionsCanAddKindsAndFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		newer, older := join(t, db.Node()), join(t, db.Node())
		texts := collect(older)
		newer.Bus.Publish(Record{Kind: 201, Body: Body{}.Text("unknown")})
		newer.Bus.Publish(Record{Kind: kindText, Body: Body{}.Text("known").Uint(7)})
		synctest.Wait()
		require.Equal(t, []string{"known"}, *texts)
	})
}

func FuzzBody(f *testing.F) {
	f.Add(uint64(300), "name", []byte{1, 2}, true, uint(3))
	f.Fuzz(func(t *testing.T, n uint64, name string, data []byte, flag bool, cut uint) {
		address, id := inbox.Address{Realm: inbox.Realm(n), Name: name}, [16]byte{byte(n)}
		body := Body{}.Uint(n).Address(address).Bytes(data).ID(id).Bool(flag)
		read := func(d *Decoder) []any { return []any{d.Uint(), d.Address(), d.Text(), d.ID(), d.Bool(), d.OK()} }
		require.Equal(t, []any{n, address, string(data), id, flag, true}, read(NewDecoder(body)))

		truncated := NewDecoder(body[:cut%uint(len(body))])
		read(truncated)
		require.False(t, truncated.OK())
	})
}
