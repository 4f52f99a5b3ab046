// Bench compares sotto with NATS. It builds both servers, runs each as a child process, and connects
// to it over loopback. Run it in its own directory:
//
//	go run . [-run REGEXP] [-rounds 5] [-time 600ms] [-sotto PROGRAM] [-write]
//
// comparisons.go lists the rows. docs/reference/figures.md describes the method of those that it shows. The files
// named raw* measure the servers with minimal clients, those named client* measure the client
// libraries, those named share* measure sotto share, direct.go measures direct paths, groups.go measures
// the traffic of a group's members, those named log* measure the logs of groups, those named chat* measure
// posts to many groups, history.go measures a relay that stores many entries, and readers.go one that has little
// memory and many readers. The files named job* measure letters as a work queue.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"syscall"
	"time"
)

// maxDuration keeps a trial shorter than the time after which a server disconnects a client that
// ignores its pings, as the raw clients do.
const maxDuration = 30 * time.Second

// settings are what the flags select, and the sizes that only tests change.
type settings struct {
	filter      *regexp.Regexp
	rounds      int
	duration    time.Duration // of one measurement of a rate
	connections int           // for logins and idle memory
	dir         string        // in which the temporary directory is created
	write       bool
	cpuprofile  string
	sotto       string // a program to measure in place of this checkout's; may be empty

	warmUp   time.Duration // before a rate is measured
	settle   time.Duration // how long connections are idle before their memory is measured
	fileSize int

	shareSize  int // of the large file of sotto share
	shareFiles int // in its folder of small files
	shareText  int // the size of its text log

	chatMessages int // whose delays are measured beside uploads

	silence time.Duration // how long a silent connection lasts; zero closes it instead

	logEntries  int // in the longest log that is read
	logWriters  int
	liveReaders int
	chats       int // groups whose members each have a connection of their own

	historyEntries int // in all logs of the larger store

	groupMembers int // beside the owner, in the group that is changed
	groups       int // of the member that logs in
	deviceGroups int // of the member whose device catches up
	invitations  int // that a stranger stores for one key

	postponed int // jobs of a pool
	agents    int // each is asked once; fewer than the number of channels that a client keeps

	crowd    int // members who download the same posts
	postSize int // over 128 KiB, so that each post has a reply of its own
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("bench: ")
	s, err := parseFlags(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, s, filepath.Join("..", "docs", "reference"), os.Stdout); ctx.Err() != nil {
		log.Fatal("interrupted")
	} else if err != nil {
		log.Fatal(err)
	}
}

func parseFlags(args []string) (*settings, error) {
	s := &settings{warmUp: 300 * time.Millisecond, settle: 1500 * time.Millisecond, fileSize: 48 << 20, shareSize: 1 << 30, shareFiles: 10_000,
		logEntries: 100_000, logWriters: 64, liveReaders: subscribers, historyEntries: 5_000_000,
		groupMembers: 250, groups: 500, deviceGroups: 100,
		crowd: 200, postSize: 4_000_000, shareText: 200_000_000, chatMessages: 500, silence: 2 * time.Minute,
		invitations: 512, postponed: 20_000, chats: 1000, agents: 300}
	flags := flag.NewFlagSet("bench", flag.ExitOnError)
	filter := flags.String("run", "", "measure only the rows whose names match this `regexp`, such as fan-out")
	flags.IntVar(&s.rounds, "rounds", 5, "how often to measure each row")
	flags.DurationVar(&s.duration, "time", 600*time.Millisecond, "the length of one measurement of a rate")
	flags.IntVar(&s.connections, "connections", 5000, "the number of connections for logins and idle memory")
	flags.StringVar(&s.dir, "dir", ".", "keep temporary files in this `directory`, whose disk the durable rows measure")
	flags.BoolVar(&s.write, "write", false, "measure the rows of docs/reference/figures.md, and replace its tables and chart")
	flags.StringVar(&s.cpuprofile, "cpuprofile", "", "write a CPU profile of the clients to this `file`")
	flags.StringVar(&s.sotto, "sotto", "", "run this `program`, such as an earlier release, instead of building sotto")
	err := flags.Parse(args)
	switch {
	case err != nil:
		return nil, err
	case flags.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q; select rows with -run", flags.Arg(0))
	case s.rounds < 1:
		return nil, errors.New("-rounds must be at least 1")
	case s.duration <= 0 || s.duration > maxDuration:
		return nil, fmt.Errorf("-time must be positive and at most %v", maxDuration)
	case s.connections < 1 || s.connections > 20_000:
		return nil, errors.New("-connections must be between 1 and 20000")
	case s.write && s.sotto != "":
		return nil, errors.New("-write cannot be combined with -sotto, because the page describes this checkout")
	case s.write && *filter != "":
		return nil, errors.New("-write cannot be combined with -run, because the page shows one complete run")
	}
	if s.write {
		*filter = publishedRows()
	}
	if s.filter, err = regexp.Compile(*filter); err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	return s, nil
}

// run measures the selected rows, prints their tables to out and, with -write, updates the page in docs.
func run(ctx context.Context, s *settings, docs string, out io.Writer) error {
	selected, err := selectRows(s.filter)
	if err != nil || len(selected) == 0 {
		return err
	}
	if !hasProc() {
		log.Print("this system has no /proc, so the columns of CPU time are left out")
	}
	if s.write { // find out before the run whether its results have a place
		if _, err := updatedPage(docs, new(report)); err != nil {
			return err
		}
	}
	if s.cpuprofile != "" {
		f, err := os.Create(s.cpuprofile)
		if err != nil {
			return fmt.Errorf("-cpuprofile: %w", err)
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	r, err := measureAll(ctx, s, selected)
	if r != nil && len(r.results) > 0 { // after a failure, these are the rows that were complete
		fmt.Fprint(out, r.markdown())
	}
	if err != nil || !s.write {
		return err
	}
	return writeDocs(docs, r)
}
