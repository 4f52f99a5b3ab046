package access

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
)

const (
	maxTokenFile = 256 << 20
	shortToken   = 16 // shorter ones cause a warning
)

// A tokenSet maps the hashes of tokens to their line numbers. The time that a lookup takes therefore says
// nothing about the tokens.
type tokenSet map[[sha256.Size]byte]int

// A tokenList admits the holders of the tokens in a file.
type tokenList struct {
	path string
	log  *slog.Logger

	reloading sync.Mutex
	set       atomic.Pointer[tokenSet]
}

func (l *tokenList) lookup(token string) (relay.Permit, bool) {
	line, ok := (*l.set.Load())[sha256.Sum256([]byte(token))]
	return relay.Permit{Subject: fmt.Sprintf("token on line %d", line)}, ok
}

func (l *tokenList) reload() error {
	l.reloading.Lock()
	defer l.reloading.Unlock()
	text, err := readSecretFile(l.path, maxTokenFile, l.log)
	if err != nil {
		return fmt.Errorf("cannot read the tokens: %w", err)
	}
	set, firstShort, err := parseTokens(text)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the tokens: %s: %w", l.path, err)
	case len(set) == 0:
		l.log.Warn("the token file is empty, so it admits nobody", "file", l.path)
	case firstShort > 0:
		l.log.Warn("a token is short enough to be guessed; make tokens with openssl rand -hex 16", "file", l.path, "line", firstShort)
	}
	l.set.Store(&set)
	return nil
}

// parseTokens also returns the number of the first line with a short token, or zero.
func parseTokens(text string) (set tokenSet, firstShort int, err error) {
	set = make(tokenSet)
	for line := range input.Lines(text) {
		token := input.Token(strings.TrimRight(line.Text, ",;")) // a spreadsheet adds empty cells
		switch {
		case token == "":
			continue
		case strings.ContainsFunc(token, isNotInToken):
			return nil, 0, fmt.Errorf("line %d: a token may contain only printable ASCII without spaces, quotes, commas and semicolons; write one per line, and start names or comments with a space and #", line.Number)
		case len(token) < shortToken && firstShort == 0:
			firstShort = line.Number
		}
		set[sha256.Sum256([]byte(token))] = line.Number
	}
	return set, firstShort, nil
}

func isNotInToken(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`"',;`, r) }

// readSecretFile only warns about a file that others can read, because container platforms mount secrets
// that way.
func readSecretFile(path string, limit int64, log *slog.Logger) (string, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 && runtime.GOOS != "windows" {
		log.Warn("other users can read a file with secrets; restrict it with chmod 600", "file", path)
	}
	return input.ReadFile(path, limit)
}
