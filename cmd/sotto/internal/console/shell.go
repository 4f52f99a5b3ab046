package console

import (
	"regexp"
	"runtime"
	"strings"
)

// ShellWord quotes s for the user's shell, if necessary. On Windows the result suits both cmd.exe and PowerShell.
// Where no quoting does, it suits the one from which the program was started.
func ShellWord(s string) string {
	if runtime.GOOS == "windows" {
		return windowsWord(Printable(s), startedByPowerShell)
	}
	return posixWord(Printable(s))
}

var (
	plainPOSIXWord   = regexp.MustCompile(`^[\w./:-]+$`)
	plainWindowsWord = regexp.MustCompile(`^[\w./:\\-]+$`)

	// These match what each shell interprets between double quotes.
	activeInCmd        = regexp.MustCompile(`"|%.*%|\\$`)
	activeInPowerShell = regexp.MustCompile("[\"“”„$`]")

	singleQuote            = regexp.MustCompile(`['‘’‚‛]`) // as PowerShell sees it
	cmdOperator            = regexp.MustCompile(`["%^&|<>()]`)
	backslashesBeforeQuote = regexp.MustCompile(`(\\+)("|$)`)
)

func posixWord(s string) string {
	if plainPOSIXWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

func windowsWord(s string, isPowerShell func() bool) string {
	switch {
	case plainWindowsWord.MatchString(s):
		return s
	case !activeInCmd.MatchString(s) && !activeInPowerShell.MatchString(s):
		return `"` + s + `"`
	case isPowerShell():
		return "'" + singleQuote.ReplaceAllString(s, "$0$0") + "'"
	case !activeInCmd.MatchString(s):
		return `"` + s + `"`
	}
	// The backslashes are for the program, which splits its command line itself. The carets are for cmd.exe.
	s = backslashesBeforeQuote.ReplaceAllString(s, "$1$1$2")
	s = `"` + strings.ReplaceAll(s, `"`, `\"`) + `"`
	return cmdOperator.ReplaceAllString(s, "^$0")
}
