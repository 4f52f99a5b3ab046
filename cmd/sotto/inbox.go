package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
)

// inboxCommand looks after the store of a stopped relay, or of a cluster. The contents of messages
// are never shown.
func (p *program) inboxCommand() *cli.Command {
	verbs := []inboxVerb{
		{name: "ls", usage: "list the recipients", run: (*storeAdmin).list},
		{name: "show", usage: "list the messages of a recipient", to: "TO", run: (*storeAdmin).show},
		{name: "purge", usage: "delete the messages of a recipient, or without TO all expired messages", to: "[TO]", run: (*storeAdmin).purge},
		{name: "compact", usage: "reclaim the disk space of deleted messages", diskOnly: true, run: (*storeAdmin).compact},
		{name: "check", usage: "read everything and verify checksums", diskOnly: true, run: (*storeAdmin).check},
	}
	group := &cli.Command{
		Name:  "inbox",
		Usage: "inspect and maintain the store of a stopped relay, or of a cluster",
		Description: "DIR is the directory given to serve --data; while a relay runs on it, use sotto admin\n" +
			"inbox. TO is a recipient as ls prints it: brep:KEY, json:ADDRESS or mailbox:KEY. The\n" +
			"contents of messages are never shown.\n\n" +
			"ls, show and purge take --cluster URL in place of DIR, also while its nodes run.",
		Action: runGroup,
	}
	for _, v := range verbs {
		group.Commands = append(group.Commands, v.command(p))
	}
	return group
}

// An inboxVerb is a subcommand of inbox.
type inboxVerb struct {
	name, usage string
	to          string // the argument after DIR: "", "TO" or "[TO]"
	diskOnly    bool
	run         func(*storeAdmin, context.Context) error
}

func (v inboxVerb) command(p *program) *cli.Command {
	flags := []cli.Flag{p.boolFlag("json", "print JSON")}
	if !v.diskOnly {
		flags = append(flags, p.databaseFlags()...)
	}
	return &cli.Command{
		Name: v.name, Usage: v.usage, ArgsUsage: v.arguments(), Flags: flags,
		Action: func(ctx context.Context, cmd *cli.Command) error {
			s := &storeAdmin{report: report{p.stdout, cmd.Bool("json")}, cluster: parseDatabase(cmd)}
			if err := v.parse(s, cmd.Args().Slice()); err != nil {
				return usage(ctx, cmd, err, true)
			}
			if err := s.open(ctx); err != nil {
				return failed(err)
			}
			return failed(errors.Join(v.run(s, ctx), s.db.Close()))
		},
	}
}

func (v inboxVerb) arguments() string { return strings.TrimSpace("DIR " + v.to) }

// parse reads the arguments into s.
func (v inboxVerb) parse(s *storeAdmin, args []string) error {
	wrong := fmt.Errorf("inbox %s requires %s", v.name, v.arguments())
	switch {
	case s.cluster.url != "":
		wrong = fmt.Errorf("with --cluster or SOTTO_CLUSTER, inbox %s takes %s", v.name, cmp.Or(v.to, "no arguments"))
	case len(args) == 0:
		return wrong
	default:
		s.data, args = argumentPath(args[0]), args[1:]
	}
	switch {
	case len(args) > 1, len(args) == 1 && v.to == "", len(args) == 0 && v.to == "TO":
		return wrong
	case len(args) == 1:
		to, err := parseAddress(args[0])
		if err != nil {
			return fmt.Errorf("TO: %w", err)
		}
		s.to = &to
	}
	return nil
}

// A storeAdmin answers an operator.
type storeAdmin struct {
	report
	data    string // the directory, unless there is a cluster
	cluster clustering
	to      *inbox.Address // nil: none was named

	db   adminStore
	disk *disk.DB // db, unless there is a cluster
}

// An adminStore is a *disk.DB or a *postgres.DB.
type adminStore interface {
	inbox.Inspector
	Inbox() inbox.Store
	Remove(context.Context, inbox.Address) (int, error)
	Close() error
}

// open sets s.db, which the caller must close unless there is an error.
func (s *storeAdmin) open(ctx context.Context) (err error) {
	if s.cluster.url != "" {
		s.cluster.options.Existing = true
		s.db, err = s.cluster.open(ctx)
		return err
	}
	s.disk, err = openStore(s.data)
	if errors.Is(err, disk.ErrInUse) {
		return fmt.Errorf("%w; while the relay runs, use sotto admin inbox", err)
	}
	s.db = s.disk
	return err
}

// storeDir is where the store is in the directory of --data.
func storeDir(data string) string { return filepath.Join(data, "store") }

// openStore opens the existing store in a directory of --data.
func openStore(data string) (*disk.DB, error) {
	dir := storeDir(data)
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("there is no store in %s: %w; give the directory that serve uses as --data", data, err)
	}
	return disk.Open(dir, &disk.Options{Existing: true})
}

func (s *storeAdmin) list(ctx context.Context) error {
	all, err := s.db.Recipients(ctx)
	if err != nil {
		return err
	}
	return s.recipients(all)
}

func (s *storeAdmin) show(ctx context.Context) error {
	all, err := s.db.Messages(ctx, *s.to)
	if err != nil {
		return err
	}
	return s.messages(all)
}

func (s *storeAdmin) purge(ctx context.Context) error {
	deleted, err := s.remove(ctx)
	if err != nil {
		return err
	}
	return s.deleted(deleted)
}

// remove deletes the messages of the recipient, or without TO all expired messages.
func (s *storeAdmin) remove(ctx context.Context) (deleted int, err error) {
	if s.to != nil {
		return s.db.Remove(ctx, *s.to)
	}
	const batch = 1000
	for n := batch; n == batch; deleted += n {
		if n, err = s.db.Inbox().Purge(ctx, batch, nil); err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

func (s *storeAdmin) compact(ctx context.Context) error { return s.disk.Compact(ctx) }

func (s *storeAdmin) check(ctx context.Context) error {
	c, err := s.disk.Check(ctx)
	if err != nil {
		return err
	}
	err = s.print(struct {
		Messages int      `json:"messages"`
		Bytes    int64    `json:"bytes"`
		Values   int      `json:"values"`
		Damaged  []string `json:"damaged,omitempty"`
	}{c.Messages, c.Bytes, c.Values, c.Damaged},
		strings.Join(append([]string{fmt.Sprintf("%d messages of %d bytes and %d values are intact", c.Messages, c.Bytes, c.Values)}, c.Damaged...), "\n"))
	if err == nil && len(c.Damaged) > 0 {
		err = errors.New("the store is damaged: restore a backup, or start serve with --quarantine")
	}
	return err
}
