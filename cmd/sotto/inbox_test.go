//go:build long || medium

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func TestInbox(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	bob, key := inbox.Address{Realm: relay.RealmJSON, Name: "b\x1bob"}, inbox.Address{Realm: relay.RealmBrep, Name: strings.Repeat("\xab", 32)}
	synctest.Test(t, func(t *testing.T) { // in the year 2000, so that what expires has done so
		db, err := disk.Open(serve.StoreDir(data), nil)
		require.NoError(t, err)
		put := func(to, from inbox.Address, text string, ttl time.Duration) {
			e := &inbox.Entry{To: to, From: from, Data: []byte(text), Stored: time.Now()}
			if ttl > 0 {
				e.Expires = e.Stored.Add(ttl)
			}
			done := make(chan inbox.Result, 1)
			db.Inbox().Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) { done <- r })
			require.NoError(t, (<-done).Err)
		}
		put(bob, inbox.Address{Realm: relay.RealmJSON, Name: "alice"}, "secret text", 0)
		put(key, key, "secret", 0)
		put(key, key, "secret", time.Hour)
		require.NoError(t, db.Close())
	})
	postponed := sotto(t, "inbox", "purge", data)
	assert.Equal(t, cli.ExitFailed, postponed.code)
	assert.Contains(t, postponed.errOut, "the clock may be wrong")
	recently := time.Now().Add(-2 * time.Hour)
	synctest.Test(t, func(t *testing.T) { // an hour of running ends the doubt
		time.Sleep(time.Until(recently.Round(0)))
		db, err := disk.Open(serve.StoreDir(data), nil)
		require.NoError(t, err)
		time.Sleep(time.Hour)
		require.NoError(t, db.Close())
	})
	empty := t.TempDir()
	require.NoError(t, os.Mkdir(serve.StoreDir(empty), 0o700))
	hexKey := "brep:" + strings.Repeat("ab", 32)

	for _, c := range []struct {
		args string
		want string // of output; or what is said of the failure
		code int
	}{
		{"", "commands are ls, show", cli.ExitUsage},
		{"ls", "inbox ls requires DIR", cli.ExitUsage},
		{"show DIR", "inbox show requires DIR TO", cli.ExitUsage},
		{"ls DIR more", "requires DIR", cli.ExitUsage},
		{"ls " + t.TempDir(), "there is no store in", cli.ExitFailed},
		{"check " + empty, "is not a store; check that", cli.ExitFailed},
		{"check " + empty, "is not a store; check that", cli.ExitFailed}, // still
		{"ls DIR", hexKey + `  2         12     `, 0},
		{"ls DIR", `json:"b\x1bob" `, 0},
		{"ls DIR --json", `{"to":"` + hexKey + `","messages":2,"bytes":12,"oldest":"`, 0},
		{"show DIR json:b\x1bob", "json:alice  11     ", 0},
		{`show DIR json:"b\x1bob"`, "json:alice  11     ", 0},
		{"show DIR " + hexKey + " --json", `{"number":2,"from":"` + hexKey + `","bytes":6,"stored":"`, 0},
		{"purge", "inbox purge requires DIR [TO]", cli.ExitUsage},
		{"purge DIR json:a json:b", "inbox purge requires DIR [TO]", cli.ExitUsage},
		{"show DIR nobody", `TO: invalid recipient "nobody"`, cli.ExitUsage},
		{"show DIR brep:ab", "64 hexadecimal digits", cli.ExitUsage},
		{"purge DIR brep:ab", "64 hexadecimal digits", cli.ExitUsage},
		{"check DIR", "3 messages of 23 bytes and 0 values are intact", 0},
		{"purge DIR", "1 messages deleted", 0},
		{"purge DIR", "0 messages deleted", 0},
		{"purge DIR " + hexKey + " --json", `{"deleted":1}`, 0},
		{"ls DIR --help", "sotto inbox ls [flags] DIR", 0},
		{"--help DIR", "compact ", 0},
		{"compact DIR", "", 0},
		{"check DIR --json", `{"messages":1,"bytes":11,"values":0}`, 0},
	} {
		args := []string{"inbox"}
		for a := range strings.FieldsSeq(c.args) {
			if a == "DIR" {
				a = data
			}
			args = append(args, a)
		}
		got := sotto(t, args...)
		assert.Equal(t, c.code, got.code, c.args)
		assert.Contains(t, got.out+got.errOut, c.want, c.args)
		assert.NotContains(t, got.out+got.errOut, "secret", c.args)
	}
}

// A store in use is nobody else's.
func TestInboxInUse(t *testing.T) {
	t.Parallel()
	data := realTempDir(t)
	r := runRelay(t, "--data", data)
	got := sotto(t, "inbox", "ls", data)
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Contains(t, got.errOut, data)
	assert.Contains(t, got.errOut, "use sotto admin inbox")
	assert.Zero(t, r.end())
	assert.Zero(t, sotto(t, "inbox", "ls", data).code)
}

// TestQuarantine: a store that is damaged is refused, by serve and by inbox, with a
// sentence that names the file, and stays as it is; with --quarantine the relay goes
// on with what can be read.
func TestQuarantine(t *testing.T) {
	t.Parallel()
	data := realTempDir(t)
	require.NoError(t, testenv.Identity(t).Save(filepath.Join(data, "identity")))
	db, err := disk.Open(serve.StoreDir(data), nil)
	require.NoError(t, err)
	for range 100 {
		e := &inbox.Entry{To: inbox.Address{Realm: relay.RealmJSON, Name: "bob"}, Data: make([]byte, 1000)}
		done := make(chan inbox.Result, 1)
		db.Inbox().Put(t.Context(), e, inbox.Quota{}, func(r inbox.Result) { done <- r })
		require.NoError(t, (<-done).Err)
	}
	require.NoError(t, db.Close())
	logs, err := filepath.Glob(filepath.Join(serve.StoreDir(data), "db", "*.log"))
	require.NoError(t, err)
	for _, name := range logs { // or all of it would be read from there
		require.NoError(t, os.Remove(name))
	}
	tables, err := filepath.Glob(filepath.Join(serve.StoreDir(data), "db", "*.sst"))
	require.NoError(t, err)
	require.Len(t, tables, 2, "entries, then metadata")
	table, err := os.OpenFile(tables[0], os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = table.WriteAt([]byte("damaged"), 50_000)
	require.NoError(t, err)
	require.NoError(t, table.Close())

	for _, args := range [][]string{
		{"serve", "--listen", "ws://127.0.0.1:0", "--data", data}, {"inbox", "ls", data}, {"inbox", "check", data}, {"inbox", "purge", data},
	} {
		got := sotto(t, args...)
		assert.Equal(t, cli.ExitFailed, got.code, args)
		assert.Contains(t, got.errOut, tables[0]+" is damaged; restore a backup, or start with quarantine (sotto serve --quarantine)", args)
	}
	r := runRelay(t, "--data", data, "--quarantine")
	r.wants(&r.errOut, "the damaged store was moved aside.*messages=9[0-9] ")
	assert.Zero(t, r.end())
	aside, err := filepath.Glob(filepath.Join(serve.StoreDir(data), "*.bad-*"))
	require.NoError(t, err)
	assert.Len(t, aside, 2, "the marker and the tables")
	assert.Regexp(t, "^9[0-9] messages .* are intact", sotto(t, "inbox", "check", data).out)
	assert.Zero(t, runRelay(t, "--data", data).end())
}
