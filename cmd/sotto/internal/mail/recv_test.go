//go:build long || medium

package mail

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestSaveNew(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	for _, c := range []struct{ name, want string }{
		{"a.txt", "a.txt"}, {"a.txt", "a (2).txt"}, {"a.txt", "a (3).txt"},
		{".bashrc", "_.bashrc"}, {"-rf", "_-rf"}, {"a.tar.gz", "a.tar.gz"}, {"a.tar.gz", "a (2).tar.gz"},
		{strings.Repeat("é", 127), strings.Repeat("é", 127)},
		{strings.Repeat("é", 127), strings.Repeat("é", 125) + " (2)"},
	} {
		got, err := saveNew(dir, c.name, strings.NewReader(c.want))
		require.NoError(t, err)
		require.Equal(t, c.want, got)
		data, err := os.ReadFile(filepath.Join(dir, got))
		require.NoError(t, err)
		require.Equal(t, c.want, string(data))
	}
	victim := filepath.Join(outside, "victim")
	testenv.Symlink(t, victim, filepath.Join(dir, "link"))
	got, err := saveNew(dir, "link", strings.NewReader("x"))
	require.NoError(t, err)
	assert.Equal(t, "link (2)", got)
	_, err = os.Lstat(victim)
	assert.ErrorIs(t, err, os.ErrNotExist)
	_, err = saveNew(dir, "../escape", strings.NewReader(""))
	assert.Error(t, err)
}

func TestRecord(t *testing.T) {
	for _, c := range []struct {
		letter client.Letter
		want   string
	}{
		{client.Letter{Type: crypto.Text, Data: []byte("a")}, `"type":"text","protection":"clear","text":"a","bytes":1}`},
		{client.Letter{Type: crypto.JSON, Data: []byte("{}"), Protection: client.ProtectionSealed}, `"type":"json","protection":"sealed","text":"{}","bytes":2}`},
		{client.Letter{Type: crypto.Raw, Data: []byte{0xff}}, `"type":"raw","protection":"clear","data":"/w==","bytes":1}`},
		{client.Letter{Type: crypto.File, Name: "n", Data: []byte("abc")}, `"type":"file","protection":"clear","name":"n","path":"p","bytes":3}`},
	} {
		text, err := json.Marshal(newRecord(&c.letter, "p"))
		require.NoError(t, err)
		assert.True(t, strings.HasSuffix(string(text), c.want), string(text))
	}
}

// TestTooManyFiles checks that recv says so when a file was refused for others, and that
// this is no failure.
func TestTooManyFiles(t *testing.T) {
	var errOut bytes.Buffer
	r := &receiver{RecvOptions: &RecvOptions{Account: &account.Account{Console: &console.Console{Stderr: &errOut}}}}
	r.handleFileEvent(client.FileEvent{FileOffer: client.FileOffer{Name: "a\x1b", Size: 2}, Err: client.ErrFileRoom})
	assert.Contains(t, errOut.String(), `"a\x1b", of 2 B was refused: too many transfers are in progress`)
	assert.Zero(t, r.downloads.failed)
}

func TestLeftoversCountFilesOnceAndForgetResealedMail(t *testing.T) {
	var left leftovers
	var from [32]byte
	for _, id := range [][16]byte{{0: 1, 15: 1}, {0: 1, 15: 2}, {0: 2}} {
		left.addUnreadable(1, account.KeyOfMail(from, id))
	}
	left.opened(account.KeyOfMail(from, [16]byte{0: 2}))
	assert.Equal(t, "1 of the messages could not be read", left.summary())
}

func TestFileContentIsNotEscaped(t *testing.T) {
	r := &receiver{RecvOptions: &RecvOptions{Account: &account.Account{Console: &console.Console{Stdout: io.Discard}}}}
	file := &client.Letter{Type: crypto.File, Data: make([]byte, 10_000)}
	assert.Less(t, testing.AllocsPerRun(1, func() { _ = r.show(file, "path") }), 100.0, "escaping allocates for each byte")
}
