package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
	"github.com/sotto-relay/sotto/internal/input"
)

// execFlag is a switch, so that -- may stand between it and the program.
func execFlag() cli.Flag {
	const usage = "run `PROGRAM` for each message, with its JSON as input; the message stays unless that exits with 0"
	return cli.Parsed("exec", false, usage, func(text string) (bool, error) {
		on, err := input.Bool(text)
		if err != nil {
			return false, errors.New("write --exec PROGRAM, without =")
		}
		return on, nil
	}).NoEnv()
}

// parseProgram returns the program of --exec, or nil without that flag.
func parseProgram(cmd *cli.Context, a *account.Account) (*mail.Program, error) {
	if !cmd.Bool("exec") {
		return nil, nil
	}
	name := cmd.Args().First()
	if name == "" {
		return nil, errors.New("--exec requires a PROGRAM, as in --exec python3 bot.py")
	}
	_, err := exec.LookPath(name)
	if err != nil {
		return nil, fmt.Errorf("--exec cannot run %q: %w; %s", name, errors.Unwrap(err), programRemedy(name))
	}
	late := flagsAfterProgram(cmd)
	for _, flag := range []string{"header", "token"} {
		if slices.Contains(late, flag) {
			cmd.Console.Warnf("warning: --%s follows the program, but sotto takes it and sends its value to the relay; "+
				"put -- before the program if the flag is the program's, or else move the flag before --exec", flag)
		}
	}
	return &mail.Program{Name: name, Args: cmd.Args().Tail(), Env: programEnv(cmd, a)}, nil
}

// flagsAfterProgram returns the names of the flags that recv has taken from among the program's arguments.
func flagsAfterProgram(cmd *cli.Context) []string {
	var names []string
	hasProgram := false
	words := cmd.Root().Args().Tail() // all that follows "recv"
	for i := 0; i < len(words); i++ {
		if words[i] == "-" || !strings.HasPrefix(words[i], "-") {
			hasProgram = true
			continue
		}
		name, _, hasValue := strings.Cut(strings.TrimLeft(words[i], "-"), "=")
		if !cmd.Given(name) { // such as -- or -1, where the flags end
			break
		}
		if hasProgram {
			names = append(names, name)
		}
		if _, isSwitch := cmd.Value(name).(bool); !isSwitch && !hasValue {
			i++
		}
	}
	return names
}

func programRemedy(name string) string {
	info, err := os.Stat(name)
	isFile := err == nil && !info.IsDir()
	switch {
	case isFile && filepath.Base(name) == name:
		return "write ./" + name + " for a program in this directory"
	case isFile:
		return "make it executable, or put its interpreter before it"
	case strings.Contains(name, " "):
		return "no shell is used, so give the program and its arguments as separate words"
	}
	return "check its name"
}

// programEnv returns our environment, with the account's flags as variables. Without them, a program that
// answers with sotto send would do so as another identity, or at another relay.
func programEnv(cmd *cli.Context, a *account.Account) []string {
	env := os.Environ()
	unset := func(flag string) {
		env = slices.DeleteFunc(env, func(entry string) bool { return strings.HasPrefix(entry, cli.Variable(flag)+"=") })
	}
	pass := func(flag, value string) {
		if cmd.Given(flag) {
			unset(flag)
			env = append(env, cli.Variable(flag)+"="+value)
		}
	}

	if a.Identity == nil {
		unset("identity-key")
	}
	saved, _ := settings(cmd) // parseAccount has reported any error that matters
	if !a.OwnsEnvironment(cmd.FromEnv("relay"), saved.Relay, false) {
		unset("token") // they are another relay's
		unset("header")
	}
	for _, flag := range []string{"identity", "ca", "known-relays"} {
		path := cmd.String(flag)
		if absolute, err := filepath.Abs(path); err == nil && path != "" { // the program may change its directory
			path = absolute
		}
		pass(flag, path)
	}
	pass("relay", cmd.String("relay"))
	pass("relay-key", cmd.String("relay-key"))
	pass("token", cmd.Value("token").(cli.Setting).Literal)
	var headers []string
	for _, header := range cmd.Value("header").([]cli.Setting) {
		headers = append(headers, header.Literal)
	}
	pass("header", strings.Join(headers, "\n"))
	pass("cleartext-token", strconv.FormatBool(cmd.Bool("cleartext-token")))
	return env
}
