package storage

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// A mailboxRig is a relay with a mailbox on disk, behind an http.Server in memory.
type mailboxRig struct {
	t        *testing.T
	db       *disk.DB
	server   *relay.Server
	listener *relaytest.Listener
	web      *http.Server
	client   *http.Client
}

var mailboxSender, mailboxOwner = testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)

func startMailbox(t *testing.T, dir string) *mailboxRig {
	db := openDisk(t, dir)
	limits := relay.MaxLimits()
	limits.Dialects = map[string]relay.DialectLimits{"mailbox": {InboxMessages: 1 << 20, SenderTotal: 1 << 20}}
	server := &relay.Server{Inbox: db.Inbox(), State: db.State(), Limits: limits, Logger: quiet}
	key := testenv.NumberedIdentity(relaySeed).Public()
	listener := relaytest.NewListener()
	r := &mailboxRig{
		t:        t,
		db:       db,
		server:   server,
		listener: listener,
		web:      &http.Server{Handler: mailbox.Handler(server, mailbox.Open{}, &mailbox.Options{Relay: &key, PerKey: 1 << 20})},
		client:   &http.Client{Transport: &http.Transport{DialContext: listener.Dial}},
	}
	go func() { _ = r.web.Serve(listener) }()
	t.Cleanup(r.stop)
	return r
}

func (r *mailboxRig) stop() {
	r.client.CloseIdleConnections()
	_ = r.web.Close()
	_ = r.server.Close()
	assert.NoError(r.t, r.db.Close())
}

// do makes a request, requires an answer with the given status, and returns its body.
func (r *mailboxRig) do(status int, method, target, body string) []byte {
	r.t.Helper()
	request, err := http.NewRequest(method, "http://relay"+target, strings.NewReader(body))
	require.NoError(r.t, err)
	response, err := r.client.Do(request)
	require.NoError(r.t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	require.NoError(r.t, err)
	require.Equal(r.t, status, response.StatusCode, "%s", answer)
	return answer
}

func (r *mailboxRig) store(from *crypto.Identity, blobs ...string) {
	r.t.Helper()
	for _, blob := range blobs {
		fields := fmt.Sprintf(`"recipient":"%s","blob":%q`, mailboxOwner, blob)
		signature := from.Sign([]byte("{" + fields + "}"))
		body := fmt.Sprintf(`{%s,"signature":"%x","senderPubkey":"%s"}`, fields, signature, from)
		r.do(http.StatusOK, "POST", "/relay/store", body)
	}
}

// fetchTargets returns a function that makes the signed target of a fetch, with a new timestamp each time.
func fetchTargets(start time.Time) func() string {
	var count atomic.Int64
	return func() string {
		stamp := start.UnixMilli() + count.Add(1)
		signature := mailboxOwner.Sign(fmt.Appendf(nil, "%s:%d", mailboxOwner, stamp))
		return fmt.Sprintf("/relay/fetch?pubkey=%s&timestamp=%d&signature=%x", mailboxOwner, stamp, signature)
	}
}

func (r *mailboxRig) fetch(target string) (blobs, ids []string) {
	r.t.Helper()
	var answer struct{ Blobs []struct{ Blob, ID string } }
	require.NoError(r.t, json.Unmarshal(r.do(http.StatusOK, "GET", target, ""), &answer))
	for _, item := range answer.Blobs {
		blobs = append(blobs, item.Blob)
		ids = append(ids, item.ID)
	}
	return blobs, ids
}

// cutFetch closes the connection after n bytes of the answer.
func (r *mailboxRig) cutFetch(target string, n int) {
	c, err := r.listener.Dial(r.t.Context(), "tcp", "relay")
	require.NoError(r.t, err)
	defer c.Close()
	_, err = fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: relay\r\n\r\n", target)
	require.NoError(r.t, err)
	_, err = io.ReadFull(c, make([]byte, n))
	require.NoError(r.t, err)
}

func (r *mailboxRig) ack(id string) {
	stamp := time.Now().UnixMilli()
	signature := mailboxOwner.Sign(fmt.Appendf(nil, "%s:%d:ack:%s", mailboxOwner, stamp, id))
	body := fmt.Sprintf(`{"pubkey":"%s","timestamp":"%d","ids":[%q],"signature":"%x"}`, mailboxOwner, stamp, id, signature)
	r.do(http.StatusOK, "POST", "/relay/ack", body)
}

// pending returns the stored blobs that are not leased.
func (r *mailboxRig) pending() (blobs []string) {
	key := mailboxOwner.Public()
	for _, e := range entriesOf(r.t, r.server.Inbox, relay.Address{Realm: relay.RealmMailbox, Name: string(key[:])}) {
		blobs = append(blobs, string(e.Data))
	}
	return blobs
}

// storeWhileFetching has some senders store blobs while three readers fetch, of whose
// answers some are cut.
func (r *mailboxRig) storeWhileFetching(senders, each int) {
	t := r.t
	var storing, reading sync.WaitGroup
	for s := range senders {
		id := testenv.NumberedIdentity(byte(10 + s))
		storing.Go(func() {
			for i := range each {
				r.store(id, fmt.Sprintf("%d %d", s, i))
			}
		})
	}
	var mu sync.Mutex
	got := make(map[string]int)
	target := fetchTargets(time.Now())
	take := func(blobs []string) {
		mu.Lock()
		defer mu.Unlock()
		next := make(map[string]int)
		for _, blob := range blobs {
			var s string
			var i int
			_, err := fmt.Sscan(blob, &s, &i)
			assert.NoError(t, err)
			assert.LessOrEqual(t, next[s], i, "the order of a sender")
			next[s] = i + 1
			got[blob]++
		}
	}
	stop := make(chan struct{})
	for range 3 {
		reading.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				if n%3 == 0 {
					r.cutFetch(target(), n*37%200)
					continue
				}
				blobs, _ := r.fetch(target())
				take(blobs)
			}
		})
	}
	storing.Wait()
	close(stop)
	reading.Wait()
	assert.Eventually(t, func() bool { // the last of those that were cut may not be given back yet
		blobs, _ := r.fetch(target())
		take(blobs)
		return len(got) == senders*each
	}, time.Minute, time.Millisecond)
	require.Len(t, got, senders*each)
	for b, n := range got {
		require.Equal(t, 1, n, b)
	}
}

// TestMailboxOnDisk checks that no blob is lost or doubled on disk, and that the relay remembers its answers after a restart.
func TestMailboxOnDisk(t *testing.T) {
	testenv.Medium(t)
	rnd := testenv.Rand(t)
	dir := t.TempDir()
	r := startMailbox(t, dir)
	r.storeWhileFetching(4, 25)

	want := []string{"a", "b", "c"}
	r.store(mailboxSender, want...)
	next := fetchTargets(time.Now().Add(-time.Minute))
	for range 20 {
		r.cutFetch(next()+"&lease=60", rnd.IntN(500))
		require.Eventually(t, func() bool { return len(r.pending()) == 3 }, 10*time.Second, time.Millisecond)
		require.Equal(t, want, r.pending())
	}
	fetched := next() + "&limit=1"
	blobs, _ := r.fetch(fetched)
	require.Equal(t, want[:1], blobs)
	blobs, ids := r.fetch(next() + "&limit=1&lease=60")
	require.Equal(t, want[1:2], blobs)
	r.ack(ids[0])

	r.stop()
	r = startMailbox(t, dir)
	r.do(http.StatusUnauthorized, "GET", fetched, "")
	r.store(mailboxSender, want...)
	blobs, _ = r.fetch(next())
	assert.Equal(t, want[2:], blobs)
}
