package access

import (
	"crypto/sha256"
	"encoding/hex"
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
	mostWarnings = 100 // about one file
)

// A tokenSet maps the hashes of tokens to their line numbers. The time that a lookup takes therefore says
// nothing about the tokens.
type tokenSet map[[sha256.Size]byte]int

// A tokenList admits the holders of the tokens in a file.
type tokenList struct {
	path   string
	suffix string // of subjects, to tell this file from the first
	log    *slog.Logger

	reloading sync.Mutex
	set       atomic.Pointer[tokenSet]
}

func (l *tokenList) lookup(token string) (relay.Permit, bool) {
	hash := sha256.Sum256([]byte(token))
	subject, ok := l.subject(hash)
	if !ok {
		return relay.Permit{}, false
	}
	hashText, id := hex.EncodeToString(hash[:]), TokenID(token)
	return relay.Permit{
		Subject: subject, TokenID: id, Basis: basis{Token: hashText}.encode(), Sponsor: tokenSponsor + hashText + ":" + id,
	}, true
}

// subject names the token with a hash, if that is listed.
func (l *tokenList) subject(hash [sha256.Size]byte) (string, bool) {
	line, ok := (*l.set.Load())[hash]
	if !ok {
		return "", false
	}
	return fmt.Sprintf("token on line %d%s", line, l.suffix), true
}

func (l *tokenList) reload() error {
	l.reloading.Lock()
	defer l.reloading.Unlock()
	text, err := readSecretFile(l.path, maxTokenFile, l.log)
	if err != nil {
		return fmt.Errorf("cannot read the tokens: %w", err)
	}
	set, doubts, err := parseTokens(text)
	if err != nil {
		return fmt.Errorf("cannot read the tokens: %s: %w", l.path, err)
	}
	if len(set) == 0 {
		l.log.Warn("the token file is empty, so it admits nobody", "file", l.path)
	}
	warnEach(l.log, doubts, func(d doubt) {
		l.log.Warn("a token "+d.problem+"; it is accepted until you remove the line, or replace it with one from sotto token", "file", l.path, "line", d.line)
	})
	l.set.Store(&set)
	return nil
}

// A doubt is a reason to warn about a line.
type doubt struct {
	line    int
	problem string
}

// parseTokens returns at most one doubt more than are logged.
func parseTokens(text string) (set tokenSet, doubts []doubt, err error) {
	set = make(tokenSet)
	for line := range input.Lines(text) {
		token := input.Token(strings.TrimRight(line.Text, ",;")) // a spreadsheet adds empty cells
		switch {
		case token == "":
			continue
		case strings.ContainsFunc(token, isNotInToken):
			return nil, nil, fmt.Errorf("line %d: a token may contain only printable ASCII without spaces, quotes, commas and semicolons; write one per line, and start names or comments with a space and #", line.Number)
		}
		hash, problem := sha256.Sum256([]byte(token)), implausibility(token)
		if earlier := set[hash]; earlier > 0 && problem == "" {
			problem = fmt.Sprintf("is also on line %d, so removing that line does not revoke it", earlier)
		}
		if problem != "" && len(doubts) <= mostWarnings {
			doubts = append(doubts, doubt{line.Number, problem})
		}
		set[hash] = line.Number
	}
	return set, doubts, nil
}

// warnEach calls warn for the first mostWarnings items.
func warnEach[T any](log *slog.Logger, items []T, warn func(T)) {
	for _, item := range items[:min(len(items), mostWarnings)] {
		warn(item)
	}
	if len(items) > mostWarnings {
		log.Warn("further warnings of this kind are left out")
	}
}

func isNotInToken(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`"',;`, r) }

// readSecretFile only warns about a file that others can read, because container platforms mount secrets
// that way.
func readSecretFile(path string, limit int64, log *slog.Logger) (string, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 && runtime.GOOS != "windows" {
		log.Warn("other users can read a file with secrets; "+input.HowToRestrict(path), "file", path)
	}
	return input.ReadFile(path, limit)
}
