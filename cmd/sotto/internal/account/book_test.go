//go:build long || medium

package account

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/testenv"
)

var key1, key2, key3 = testenv.NumberedIdentity(1).Public(), testenv.NumberedIdentity(2).Public(), testenv.NumberedIdentity(3).Public()

// bookWith returns a Book, the path of its file, and what it warns of.
func bookWith(t *testing.T, text string) (_ *Book, path string, warnings *strings.Builder) {
	dir, warnings := t.TempDir(), new(strings.Builder)
	con := console.New(nil, nil, warnings)
	con.UserConfigDir = func() (string, error) { return dir, nil }
	path = filepath.Join(dir, "sotto", contactsFile)
	require.NoError(t, os.Mkdir(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return &Book{Console: con}, path, warnings
}

func requireText(t *testing.T, path, want string) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, string(text))
}

func TestParseName(t *testing.T) {
	for _, name := range []string{"Ada", "Abe Cadden", "Zoë O’Brien (work)", "李明", "नमस्ते", "Mum ❤️", "bob@home", "007",
		"علی\u200cرضا", "ശ്രീധരന്\u200d", "ジョン・スミス", "山田\u3000太郎", "迈克尔·乔丹", "ד״ר כהן",
		"J.\u00a0Doe", "👩\u200d💻 Ada", "Ada \U0001faea"} {
		got, err := ParseName(" " + name + "\n")
		assert.NoError(t, err, name)
		assert.Equal(t, name, got)
	}
	for _, name := range []string{"", "-m", "a,b", "a: b", "a # b", "a\x1b", "a\xff", "\u3164", "Version", "sotto://x", key1.String(),
		Contact{Key: key1}.Short(), "DEADBEEF (a b)", "ｄｅａｄｂｅｅｆ", "dead\ufe0fbeef", "dead\u200dbeef é",
		strings.Repeat("x", 41)} {
		_, err := ParseName(name)
		assert.Error(t, err, name)
	}
}

func TestOnlyAlikeNamesAreNumbered(t *testing.T) {
	long := strings.Repeat("x", maxName)
	var lines []contactLine
	for _, name := range []string{"सुमन", "コウ", "Zoe", long} {
		lines = append(lines, contactLine{Contact: Contact{Name: name}})
	}
	for name, want := range map[string]string{"समन": "समन", "ゴウ": "ゴウ", "Zoë": "Zoë-2", long: long[2:] + "-2"} {
		assert.Equal(t, want, unusedName(lines, name))
	}
}

func TestNameFindsWhatEarlierReleasesStored(t *testing.T) {
	b, _, _ := bookWith(t, fmt.Sprintf("علی رضا = %v\n", key1))
	c, err := b.Resolve("علی\u200cرضا")
	require.NoError(t, err)
	assert.Equal(t, key1, c.Key)
}

func TestContactSpellings(t *testing.T) {
	pairing := &crypto.Pairing{Key: key1, Host: "relay.example.org:8443", Path: "/a,b", TLS: true, Card: 7}
	for _, format := range []string{"Zoë Strauß = %s", "Zoë Strauß %s", "\ufeffZoë Strauß\t%s\r\n", "Zoë Strauß: %s # work", `"Zoë Strauß","%s",`,
		"version: 1\n; old\n  “Zoë Strauß” <%s>", "Zoë Strauß;%s", "Zoë  Strauß=%s"} {
		for _, want := range []Contact{{"Zoë Strauß", key1, nil}, {"Zoë Strauß", key1, pairing}} {
			b, _, warnings := bookWith(t, fmt.Sprintf(format, want.KeyText()))
			got, err := b.Resolve("ZOE\u0308 STRAUSS")
			assert.NoError(t, err, format)
			assert.Equal(t, want, got, format)
			assert.Empty(t, warnings.String(), format)
		}
	}
}

func TestBadContactLines(t *testing.T) {
	b, path, warnings := bookWith(t, fmt.Sprintf("ann = %v\nbob = %v\nBob = %v\ncy = %[2]v\ncy = %.60[3]v\nmy friends\n", key1, key2, key3))
	got, err := b.Resolve("ann")
	require.NoError(t, err)
	assert.Equal(t, key1, got.Key)
	assert.Contains(t, warnings.String(), path+":6: ")
	for name, want := range map[string]string{"bob": path + ":3: ", "cy": path + ":5: ", "anne": `the closest match is "ann"`} {
		_, err := b.Resolve(name)
		assert.ErrorContains(t, err, want)
	}
	assert.Empty(t, b.ByKey(key2).Name)

	newer := fmt.Sprintf("ann = %v\nversion = 2\n", key1)
	require.NoError(t, os.WriteFile(path, []byte(newer), 0o600))
	_, err = b.Resolve("ann")
	assert.ErrorContains(t, err, path+":2: this release reads only version 1")
	_, err = b.Resolve(key1.String())
	assert.NoError(t, err)
	assert.Error(t, b.Add(t.Context(), Contact{Name: "bob", Key: key2}))
	requireText(t, path, newer)
}

func TestEditingKeepsTheFile(t *testing.T) {
	b, path, _ := bookWith(t, "")
	target := filepath.Join(filepath.Dir(path), "..", "dotfile")
	require.NoError(t, os.Remove(path))
	testenv.Symlink(t, "../dotfile", path)
	require.NoError(t, os.WriteFile(target, fmt.Appendf(nil, "# friends\n  ann %v # from school\nnonsense\ncy = %v", key1, key3), 0o600))
	require.NoError(t, os.Chmod(target, 0o640))
	ann := Contact{"Ann", key1, &crypto.Pairing{Key: key1, Host: "h"}}
	require.NoError(t, b.Add(t.Context(), ann))
	require.NoError(t, b.Add(t.Context(), Contact{Name: "bob", Key: key2}))
	require.ErrorContains(t, b.Add(t.Context(), Contact{Name: "BOB", Key: key3}), "has another key")
	require.NoError(t, b.Remove(t.Context(), "CY"))
	require.ErrorIs(t, b.Remove(t.Context(), "cy"), ErrNoContact)
	requireText(t, target, fmt.Sprintf("version = 1\n# friends\n  Ann = %v # from school\nnonsense\nbob = %v\n", ann.Pairing, key2))
	info, err := os.Stat(target)
	require.NoError(t, err)
	if runtime.GOOS != "windows" { // which has no permission bits
		assert.EqualValues(t, 0o640, info.Mode())
	}
}

func TestConcurrentEdits(t *testing.T) {
	b, _, _ := bookWith(t, "")
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() { assert.NoError(t, b.Add(t.Context(), Contact{Name: fmt.Sprint("user ", i), Key: key1})) })
	}
	wg.Wait()
	all, err := b.All()
	require.NoError(t, err)
	assert.Len(t, all, 8)
}

// Windows does not open a file that is being replaced, so an edit must not open its file before it has the lock.
// This test can fail only on Windows or in Wine.
func TestEditBeginsWhileAnotherReplacesTheFile(t *testing.T) {
	b, _, _ := bookWith(t, "")
	edited := make(chan struct{})
	go func() {
		defer close(edited)
		for i := range 10 {
			assert.NoError(t, b.Add(t.Context(), Contact{Name: fmt.Sprint("user ", i), Key: key1}))
		}
	}()
	for {
		select {
		case <-edited:
			return
		default:
			_, err := writableTarget(b.Console, contactsFile)
			assert.NoError(t, err)
		}
	}
}

func TestSavePeer(t *testing.T) {
	words := strings.Join(strings.Fields(key3.Fingerprint())[:2], "-")
	for _, c := range []struct {
		key                      crypto.PublicKey
		chosen, suggestion, want string
		contacts                 int
	}{
		{key3, "cy", "alice", "cy", 3},
		{key3, "", "Cy", "Cy", 3},
		{key3, "", "ALICE", "ALICE-2", 3},
		{key3, "", "аlice\u3164", "аlice-2", 3}, // with a Cyrillic letter
		{key3, "", "AIice", "AIice-2", 3},
		{key3, "", "аl\u200dice", "аl\u200dice-2", 3},
		{key3, "", "María del Carmen Fernández de la Cruz", "María del Carmen Fernández de la Cruz", 3},
		{key3, "", "--x\nalice = (y) # \x1b[2J", "x alice y 2J", 3},
		{key3, "", key1.String(), words, 3},
		{key3, "", "", words, 3},
		{key3, "alice", "", "alice-2", 3},
		{key2, "", "Robert", "bob", 2},
		{key2, "Robert", "", "Robert", 2},
		{key2, "alice", "", "bob", 2},
	} {
		b, _, warnings := bookWith(t, fmt.Sprintf("alice = %v\nbob = %v\n", key1, key2))
		peer := Contact{c.chosen, c.key, &crypto.Pairing{Key: c.key, Host: "h", Card: 9}}
		name, err := b.SavePeer(t.Context(), peer, c.suggestion)
		if c.chosen == "alice" {
			require.ErrorIs(t, err, ErrNameTaken)
		} else {
			require.NoError(t, err)
		}
		assert.Equal(t, c.want, name)
		assert.Equal(t, Contact{c.want, c.key, peer.Pairing}, b.ByKey(c.key))
		assert.Equal(t, Contact{"alice", key1, nil}, b.ByKey(key1))
		all, _ := b.All()
		assert.Len(t, all, c.contacts)
		assert.Empty(t, warnings.String())
	}
}

// FuzzUserFiles checks that any suggested name can be appended to any file, and read back.
func FuzzUserFiles(f *testing.F) {
	f.Add("version = 1\nrelay = ws://h # x\nca = \"a #b\"\nann "+key1.String(), "Zoë (x)")
	f.Add("'a' = '\n=\n", "export version")
	f.Add("", "sotto_version 2")
	f.Fuzz(func(t *testing.T, text, suggestion string) {
		text, _ = input.Decode([]byte(text))
		file, err := parseUserFile("file", text)
		if err != nil {
			return
		}
		_, _ = parseSettings(file)
		name := CleanName(suggestion)
		if name == "" {
			return
		}
		name = unusedName(parseContacts(file), name)
		file.set(input.Line{}, name, key2.String())
		file, err = parseUserFile("file", strings.Join(file.lines, ""))
		require.NoError(t, err)
		lines := parseContacts(file)
		last := lines[len(lines)-1]
		require.NoError(t, last.err)
		require.Equal(t, Contact{Name: name, Key: key2}, last.Contact)
	})
}
