package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/group"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/mail"
	"github.com/sotto-relay/sotto/internal/input"
)

func recvCommand() *cli.Command {
	return &cli.Command{
		Name:      "recv",
		Summary:   "receive messages and files",
		ArgsUsage: "[PROGRAM [ARG…]]",
		Examples: []cli.Example{
			{Comment: "Print the waiting messages, and exit.", Line: "sotto recv"},
			{Comment: "Keep receiving, and save files in the folder received.", Line: "sotto recv --follow --dir received"},
			{Comment: "Run a program for each message, and again if it fails.", Line: "sotto recv --follow --exec -- tee -a messages.json"},
			{Comment: "Share the messages with other workers.", Line: "sotto recv --pool --exec -- tee -a jobs.json"},
		},
		Description: "Prints your waiting messages, and exits when none is left. With --idle, in a mesh, or after\n" +
			"a large file or unreadable mail, it waits until nothing has arrived for the --idle time.\n" +
			"The relay keeps each message until it has been printed or saved.\n" +
			"Writing to a pipe counts as printing, even if the other program never reads it.\n\n" +
			"Scripts should use --exec, which runs PROGRAM without a shell. If that fails, the message stays, and\n" +
			"so do that sender's later ones. recv then exits with 1 at the end, or with --follow tries again later.\n" +
			"Without --follow, it exits with 1 at once if another recv --exec is running for the identity and relay.\n" +
			"Put -- before a PROGRAM that has flags.\n" +
			"Anybody can write to you, so check \"from\". --exec and --json get only sealed messages, and leave\n" +
			"the others at the relay, because a relay can forge or repeat them. With --unsealed, check \"protection\" too.\n\n" +
			"With --pool, up to 64 workers share the messages, as unordered jobs. If PROGRAM fails, any worker\n" +
			"tries the job again. After --max-attempts failures the job is dead, and sotto dead lists it.\n" +
			"When interrupted, a worker lets PROGRAM finish.\n\n" +
			"Each message begins with the name of a contact, or a stranger's shortened address, and, unless it\n" +
			"was sealed, how it was protected. If it has waited for five minutes, the relay's time of\n" +
			"storing it follows. Control characters are escaped and continuation lines are indented.\n\n" +
			"Files are saved in --dir and never overwrite existing ones. Their size is checked\n" +
			"against --max-file before anything is written. The next recv resumes incomplete files.\n\n" +
			"Mail that cannot be saved or read stays at the relay without holding up the rest, and\n" +
			"the exit code is 1 unless --follow is given. --discard deletes such mail instead.\n\n" +
			"If your identity is on several devices, the recv that started last gets the mail, and the\n" +
			"others keep running; see sotto device shared --help.\n\n" +
			"It also admits those who have your links to groups; see sotto group --help.",
		Flags: clientFlags(
			cli.Bool("follow", "keep receiving and reconnecting until interrupted, or until another recv takes over"),
			execFlag(),
			cli.Bool("pool", "with --exec, be one of several workers that share the messages; implies --follow").NoEnv(),
			cli.Int("max-attempts", 10, "with --pool, give a job up when it has failed `N` times"),
			cli.Bool("unsealed", "also pass unsealed messages to --json and --exec; their sender may be forged").Rare(),
			cli.Bool("discard", "delete mail that cannot be saved or read from the relay, and incomplete files from --dir").Rare(),
			cli.String("dir", "", "save files in `DIR`, created when needed (default: sotto/files in the user's configuration directory)"),
			cli.String("max-file", "1G", "maximum `SIZE` of a file, such as 500K or 20MB; 0 refuses files"),
			cli.String("max-dir", "8G", "refuse files if --dir would exceed this `SIZE`").Rare(),
			cli.Duration("idle", 2*time.Second,
				"wait for more messages until none has arrived for this `TIME`; ignored with --follow").
				IgnoreEnvWith("follow", "pool"),
			cli.Duration("timeout", 30*time.Second, "give up after this `TIME` without progress; ignored with --follow").
				Rare().IgnoreEnvWith("follow", "pool"),
		),
		Action: cli.Do(parseRecv, mail.Recv),
	}
}

func parseRecv(cmd *cli.Context) (*mail.RecvOptions, error) {
	if cmd.Args().Present() && !cmd.Bool("exec") {
		if err := misplacedCode(cmd.Args().Slice()); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("recv takes no arguments without --exec; remove %q", cmd.Args().First())
	}
	if err := checkPoolFlags(cmd); err != nil {
		return nil, err
	}
	a, err := parseAccount(cmd)
	if err != nil {
		return nil, err
	}
	o := &mail.RecvOptions{
		Account: a,
		Book:    book(cmd),
		Follow:  cmd.Bool("follow") || cmd.Bool("pool"),
		Discard: cmd.Bool("discard"),
		Folder:  mail.Folder{Dir: cmd.String("dir")},
		Idle:    cmd.Duration("idle"),
		Timeout: cmd.Duration("timeout"),
		JSON:    cmd.Bool("json"),

		AlwaysIdle: cmd.IsSet("idle"),
		Unsealed:   cmd.Bool("unsealed"),

		Pool:        cmd.Bool("pool"),
		MaxAttempts: cmd.Int("max-attempts"),
	}
	if o.Exec, err = parseProgram(cmd, a); err != nil {
		return nil, err
	}
	group.Attend(a, o.Book, true)
	if o.MaxFile, err = input.Size(cmd.String("max-file")); err != nil {
		return nil, fmt.Errorf("--max-file: %w", err)
	}
	if o.MaxDir, err = input.Size(cmd.String("max-dir")); err != nil {
		return nil, fmt.Errorf("--max-dir: %w", err)
	}
	if o.Idle <= 0 || o.Timeout <= 0 {
		return nil, errors.New("--idle and --timeout must be greater than 0")
	}
	return o, nil
}

func checkPoolFlags(cmd *cli.Context) error {
	switch isPool := cmd.Bool("pool"); {
	case !isPool && cmd.Given("max-attempts"):
		return errors.New("--max-attempts requires --pool")
	case !isPool:
	case !cmd.Bool("exec"):
		return errors.New("--pool requires --exec PROGRAM, whose exit code says whether a job is done")
	case cmd.Given("idle"), cmd.Given("timeout"), cmd.Given("follow") && !cmd.Bool("follow"):
		return errors.New("a worker of --pool runs until it is interrupted, so leave out --idle, --timeout and --follow=false; " +
			"to limit a job's time, put timeout(1) before the program")
	case cmd.Int("max-attempts") < 1:
		return errors.New("--max-attempts must be at least 1")
	}
	return nil
}
