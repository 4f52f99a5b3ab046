package files

import (
	"path"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf8"
)

// escapeBase is added to a character that not every receiver accepts (spec native.md, "File
// names"). The result is in Unicode's private use area.
const escapeBase = '\uf000'

// IsBaseName reports whether name is UTF-8 and names an entry of a directory on Unix.
func IsBaseName(name string) bool {
	return name != "" && name != "." && name != ".." && utf8.ValidString(name) && !strings.ContainsAny(name, "/\x00")
}

// EscapeName returns a form of name that every receiver accepts, and that [LocalName] reverses. If name
// is not a base name, it is returned unchanged.
func EscapeName(name string) string {
	if !IsBaseName(name) {
		return name
	}
	return fit(name, func(s string) string {
		return avoid(s, `:\`, func(r rune) rune { return escapeBase + r })
	})
}

// LocalName returns the name under which to save a received file on this system.
func LocalName(name string) string { return local(name, runtime.GOOS == "windows") }

// PortableName returns the name that [LocalName] returns on Windows, which FAT and exFAT accept too.
func PortableName(name string) string { return local(name, true) }

func local(name string, windows bool) string {
	name = strings.Map(func(r rune) rune {
		if plain := r - escapeBase; plain >= 0 && (unicode.IsControl(plain) || strings.ContainsRune(`:\/. `, plain)) {
			r = plain
		}
		switch {
		case unicode.Is(unicode.Bidi_Control, r):
			return -1
		case r == '/' || r == '\\' || unicode.IsControl(r):
			return '_'
		}
		return r
	}, strings.TrimPrefix(name, string(escapeBase)))
	switch {
	case !IsBaseName(name):
		return "_"
	case !windows:
		return name
	}
	return fit(name, func(s string) string {
		return avoid(s, `<>:"|?*`, func(rune) rune { return '_' })
	})
}

// avoid substitutes the forbidden characters, control characters, and a final dot or space. It
// puts substitute(0) before the name of a device.
func avoid(name, forbidden string, substitute func(rune) rune) string {
	var b strings.Builder
	if isWindowsDevice(name) {
		b.WriteRune(substitute(0))
	}
	for i, r := range name {
		if unicode.IsControl(r) || strings.ContainsRune(forbidden, r) || i == len(name)-1 && (r == '.' || r == ' ') {
			r = substitute(r)
		}
		b.WriteRune(r)
	}
	return b.String()
}

// fit converts a name, shortening it before its extension until the result is short enough.
func fit(name string, convert func(string) string) string {
	ext := path.Ext(name)
	if len(ext) > maxBytes/4 {
		ext = ""
	}
	stem := []rune(strings.TrimSuffix(name, ext))
	for n := min(len(stem), maxBytes); ; n-- {
		if converted := convert(string(stem[:n]) + ext); len(converted) <= maxBytes {
			return converted
		}
	}
}

// isWindowsDevice knows the names in Microsoft's "Naming Files, Paths, and
// Namespaces"; the superscript digits count as digits there.
func isWindowsDevice(name string) bool {
	base, _, _ := strings.Cut(name, ".")
	base = strings.ToUpper(strings.TrimRight(base, " "))
	switch base {
	case "CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$":
		return true
	}
	digit, isPort := strings.CutPrefix(base, "COM")
	if !isPort {
		digit, isPort = strings.CutPrefix(base, "LPT")
	}
	return isPort && utf8.RuneCountInString(digit) == 1 && strings.Contains("0123456789¹²³", digit)
}

// ReceivedName escapes a name that its sender has not escaped. A name with a backslash or over 255 bytes is returned
// unchanged, so that it is refused later.
func ReceivedName(name string) string {
	if strings.Contains(name, `\`) || len(name) > 255 {
		return name
	}
	return EscapeName(name)
}
