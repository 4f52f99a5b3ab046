package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/input"
)

// resolvePath returns the path that a flag's value stands for. Data may already have been saved under the literal value,
// including its quotes, comment or ~. The literal path then stays in use, because switching would lose a store, a key or pins.
func (c *Context) resolvePath(f Flag, s Setting) (string, error) {
	path, err := s.Text()
	if err == nil {
		path, err = input.Path(path)
	}
	if input.IsSecretAsPath(cmp.Or(path, s.Literal)) && !console.Exists(s.Literal) {
		c.misplaced = fmt.Errorf("%s: %w%s", cmp.Or(s.Origin, "--"+f.Name), input.ErrSecretAsPath, f.secretAdvice)
		return "", nil
	}
	if f.placeholder() == "FILE" {
		c.files = append(c.files, path)
	}
	holdsData := f.holdsData
	if holdsData == nil {
		holdsData = console.Exists
	}
	if path == s.Literal || !holdsData(s.Literal) {
		return path, err
	}
	remedy := "rename it and update the setting"
	if err == nil {
		remedy = fmt.Sprintf("move it to %s, which the setting otherwise means", path)
	}
	if f.companion != "" {
		remedy += ", together with its " + f.companion + " directory if it has one"
	}
	absolute, _ := filepath.Abs(s.Literal)
	c.warnf("--%s: using the literal path %s because it already holds data; stop sotto and %s", f.Name, cmp.Or(absolute, s.Literal), remedy)
	return s.Literal, nil
}

// hideFileNames returns the text of an error without those values of flags that may be secrets instead of files.
func (c *Context) hideFileNames(text string) string {
	for _, path := range c.files {
		shown := input.ShowPath(path)
		if shown == path {
			continue
		}
		text = strings.NewReplacer(path, shown, filepath.Clean(path), shown).Replace(text)
		if dir := filepath.Dir(path); len(dir) >= minHiddenDir { // base64 has slashes
			text = strings.ReplaceAll(text, dir, shown)
		}
	}
	return text
}

// minHiddenDir is the length below which the name of a directory may also be a part of an ordinary word.
const minHiddenDir = 6
