package console

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// ExpandPatterns replaces each argument that contains * or ? with the paths that match it. It does so only on
// Windows, whose shells leave that to programs, and whose file names cannot contain these characters.
func ExpandPatterns(args []string) ([]string, error) {
	if runtime.GOOS != "windows" {
		return args, nil
	}
	return expandPatterns(args)
}

// ExpandPattern is ExpandPatterns for an argument that must name a single file or directory.
func ExpandPattern(arg string) (string, error) {
	paths, err := ExpandPatterns([]string{arg})
	if err != nil {
		return "", err
	}
	if len(paths) > 1 {
		return "", fmt.Errorf("%s matches both %s and %s; give only one", arg, paths[0], paths[1])
	}
	return paths[0], nil
}

func expandPatterns(args []string) ([]string, error) {
	var paths []string
	for _, arg := range args {
		if !isPattern(arg) {
			paths = append(paths, arg)
			continue
		}
		matches, err := glob(filepath.Clean(ArgumentPath(arg)))
		if err != nil {
			return nil, fmt.Errorf("cannot expand %s: %w", arg, err)
		}
		if len(matches) == 0 {
			return nil, fmt.Errorf("no file matches %s", arg)
		}
		paths = append(paths, matches...)
	}
	return paths, nil
}

// isPattern disregards the volume, which has a question mark in \\?\C:\.
func isPattern(path string) bool {
	return strings.ContainsAny(path[len(filepath.VolumeName(path)):], "*?")
}

// glob returns the existing paths that match a clean pattern. Unlike filepath.Glob, it ignores case, takes brackets
// literally, skips hidden files, and reports a directory that it cannot read.
func glob(pattern string) ([]string, error) {
	if !isPattern(pattern) {
		return []string{pattern}, nil
	}
	parents, err := glob(filepath.Dir(pattern))
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, parent := range parents {
		names, err := matchingNames(parent, filepath.Base(pattern))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			path := filepath.Join(parent, name)
			if path == "-" { // which would mean standard input
				path = "." + string(filepath.Separator) + path
			}
			paths = append(paths, path)
		}
	}
	return paths, nil
}

var wildcards = strings.NewReplacer(`\*`, `.*`, `\?`, `.`)

// matchingNames returns the names in dir that match a pattern, in order. There are none if dir is no directory.
func matchingNames(dir, pattern string) ([]string, error) {
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if pattern == "*.*" { // on Windows, this also means the names without a dot
		pattern = "*"
	}
	expression, err := regexp.Compile(`(?is)^` + wildcards.Replace(regexp.QuoteMeta(pattern)) + `$`)
	if err != nil {
		return nil, err
	}
	skipsHidden := isPattern(pattern) && !strings.HasPrefix(pattern, ".")
	var names []string
	for _, entry := range entries {
		isHidden := strings.HasPrefix(entry.Name(), ".") || hasHiddenAttribute(entry)
		if expression.MatchString(entry.Name()) && !(skipsHidden && isHidden) {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}
