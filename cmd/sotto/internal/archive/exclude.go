package archive

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Patterns selects the entries to exclude. The zero value and nil select none.
type Patterns struct{ list []pattern }

type pattern struct {
	text        string // as it was given
	glob        string
	parts       int  // of glob
	anchored    bool // it starts at the shared folder, or is a local path
	foldersOnly bool
	used        bool
}

// ParsePatterns accepts the patterns of [path.Match]. One matches the end of a path, or its whole if it starts
// with /, ./ or ../. One that ends with / matches only folders.
func ParsePatterns(texts []string) (*Patterns, error) {
	p := new(Patterns)
	for _, text := range texts {
		glob := strings.TrimPrefix(strings.ReplaceAll(filepath.ToSlash(text), "[!", "[^"), "**/")
		if folder, all := strings.CutSuffix(glob, "/**"); all {
			glob = folder + "/*"
		}
		anchored := filepath.IsAbs(text) || strings.HasPrefix(glob, "/") || strings.HasPrefix(glob, "./") || strings.HasPrefix(glob, "../")
		foldersOnly := strings.HasSuffix(glob, "/")
		glob = path.Clean(glob)
		if _, err := path.Match(glob, ""); err != nil || glob == "." || glob == "/" || strings.Contains(glob, "**") {
			return nil, fmt.Errorf("invalid pattern %q: give a name or the end of a path, with the wildcards *, ? and [a-z]; ** can only be its first or last part", text)
		}
		p.list = append(p.list, pattern{text: text, glob: glob, parts: strings.Count(glob, "/") + 1, anchored: anchored, foldersOnly: foldersOnly})
	}
	return p, nil
}

// Match reports whether to exclude a local file, which would be sent under entryPath.
func (p *Patterns) Match(file, entryPath string, isFolder bool) (matched bool) {
	if p == nil || len(p.list) == 0 {
		return false
	}
	abs, _ := filepath.Abs(file) // it is empty after an error, and matches nothing
	local := []string{filepath.ToSlash(filepath.Clean(file)), filepath.ToSlash(abs)}
	_, within, _ := strings.Cut(entryPath, "/")
	parts := strings.Split(local[1], "/")
	for i := range p.list {
		pat := &p.list[i]
		candidates := []string{local[0], local[1], within, "/" + within}
		if !pat.anchored {
			candidates = []string{strings.Join(parts[max(len(parts)-pat.parts, 0):], "/")}
		}
		for _, candidate := range candidates {
			if slices.Contains([]string{"", "/", ".", ".."}, candidate) { // which are not names
				continue
			}
			// A name such as [id] is also compared as it is, because that is how a shell completes it.
			if ok, _ := path.Match(pat.glob, candidate); (ok || pat.glob == candidate) && (isFolder || !pat.foldersOnly) {
				pat.used, matched = true, true
			}
		}
	}
	return matched
}

// Unused returns the patterns that have matched nothing so far.
func (p *Patterns) Unused() (texts []string) {
	for _, pat := range p.list {
		if !pat.used {
			texts = append(texts, pat.text)
		}
	}
	return texts
}
