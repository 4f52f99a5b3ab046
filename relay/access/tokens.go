package access

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/relay"
)

const (
	maxTokenFile = 256 << 20
	mostWarnings = 100 // about one file

	// tokenBytes is the measured memory of a token in a tokenSet that has just grown. In a full one, it is 60.
	tokenBytes = 102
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
	memory    *memlimit.List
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
	warnIfReadable(l.path, l.log)
	p := tokenParser{set: make(tokenSet)}
	err := l.memory.Replace(func(reserve func() error) error {
		return input.ScanFile(l.path, maxTokenFile, func(line input.Line) error {
			if err := reserve(); err != nil {
				return err
			}
			return p.addLine(line)
		})
	})
	if err != nil {
		return fmt.Errorf("cannot read the tokens: %w", err)
	}
	if len(p.set) == 0 {
		l.log.Warn("the file has no usable token, so it admits nobody", "file", l.path)
	}
	warnEach(l.log, p.doubts, func(d doubt) {
		l.log.Warn("ignoring a line that "+d.problem+"; remove it, make it a comment with #, or replace it with one from sotto token",
			"file", l.path, "line", d.line)
	})
	l.set.Store(&p.set)
	return nil
}

// A doubt is a reason to ignore a line.
type doubt struct {
	line    int
	problem string
}

// A tokenParser collects the tokens of a file.
type tokenParser struct {
	set    tokenSet
	doubts []doubt // at most one more than are logged
}

func (p *tokenParser) addLine(line input.Line) error {
	token := input.Token(strings.TrimRight(line.Text, ",;")) // a spreadsheet adds empty cells
	if token == "" {
		return nil
	}
	hash, problem := sha256.Sum256([]byte(token)), implausibility(token)
	if strings.ContainsFunc(token, isNotInToken) {
		isSecret := func(field string) bool { return implausibility(field) == "" }
		// If the line contains a plausible secret, it was meant to admit somebody, and must not be ignored.
		if slices.ContainsFunc(strings.FieldsFunc(token, isNotInToken), isSecret) {
			return fmt.Errorf("line %d: a token may contain only printable ASCII without spaces, quotes, commas and semicolons; "+
				"write one per line, and start names or comments with a space and #", line.Number)
		}
		problem = "consists of words, like a heading, a name or a placeholder"
	}
	if earlier := p.set[hash]; earlier > 0 {
		problem = fmt.Sprintf("repeats the token of line %d, so removing that line would not revoke it", earlier)
	}
	if problem == "" {
		p.set[hash] = line.Number
	} else if len(p.doubts) <= mostWarnings {
		p.doubts = append(p.doubts, doubt{line.Number, problem})
	}
	return nil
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

// warnIfReadable does not refuse a file that others can read, because container platforms mount secrets that way.
func warnIfReadable(path string, log *slog.Logger) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 && runtime.GOOS != "windows" {
		log.Warn("other users can read a file with secrets; "+input.HowToRestrict(path), "file", path)
	}
}
