package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
)

func benchCommand() *cli.Command {
	return &cli.Command{
		Name:      "bench",
		Summary:   "measure a relay",
		ArgsUsage: "URL",
		Examples: []cli.Example{
			{Comment: "Measure how many messages this machine can relay.", Line: "sotto bench --local"},
			{Comment: "Measure the latency of a running relay.", Line: "sotto bench ws://127.0.0.1:8080"},
		},
		Description: "Sends messages between pairs of new identities and reports throughput and latency.\n" +
			"With a URL it stays below the default rate limits, so it measures only latency. With\n" +
			"--local it starts a relay without limits, in the same process as the clients.",
		Flags: []cli.Flag{
			cli.Bool("local", "start a relay in this process and measure that"),
			relayKeyFlag().IgnoreEnvWith("local"),
			caFlag().IgnoreEnvWith("local"),
			tokenFlag(),
			headerFlag(),
			cleartextTokenFlag(),
			cli.Int("pairs", 4, "`NUMBER` of senders, each with a recipient"),
			cli.Int("size", 128, "`SIZE` of the content in each message"),
			cli.Duration("duration", 5*time.Second, "`TIME` to send for"),
			cli.Int("count", 0, "stop each sender after this `NUMBER` of messages (default: no limit)").Rare(),
			cli.Bool("json", "print JSON"),
		},
		Action: cli.Do(parseBench, runBench),
	}
}

func parseBench(cmd *cli.Context) (*probe.BenchOptions, error) {
	o := &probe.BenchOptions{
		Console: cmd.Console, Pairs: cmd.Int("pairs"), Size: cmd.Int("size"),
		Duration: cmd.Duration("duration"), Count: cmd.Int("count"), JSON: cmd.Bool("json"),
	}
	switch isLocal := cmd.Bool("local"); {
	case isLocal && cmd.Args().Present():
		return nil, errors.New("give either --local or a URL, not both")
	case !isLocal && cmd.NArg() != 1:
		return nil, errors.New("bench requires one argument, the URL of a relay, or --local")
	case isLocal && (cmd.String("ca") != "" || cmd.String("relay-key") != ""):
		return nil, errors.New("--local cannot be used with --ca or --relay-key")
	case !isLocal:
		r, err := parseRemote(cmd, "URL", cmd.Args().First(), false)
		if err != nil {
			return nil, err
		}
		o.Remote = r
	}
	var err error
	if o.RelayKey, err = parseRelayKey(cmd, o.Remote); err != nil {
		return nil, err
	}
	switch {
	case o.Pairs < 1 || o.Pairs > probe.MaxPairs:
		return nil, fmt.Errorf("--pairs must be from 1 to %d, not %d", probe.MaxPairs, o.Pairs)
	case o.Size < probe.MinSize || o.Size > probe.MaxSize:
		return nil, fmt.Errorf("--size must be from %d to %d bytes, not %d", probe.MinSize, probe.MaxSize, o.Size)
	case o.Duration <= 0 || o.Duration > probe.MaxDuration:
		return nil, fmt.Errorf("--duration must be greater than 0 and at most %v, not %v", probe.MaxDuration, o.Duration)
	case o.Count < 0:
		return nil, fmt.Errorf("invalid --count %d: it must not be negative", o.Count)
	}
	return o, nil
}

// runBench starts the relay for --local, and measures.
func runBench(ctx context.Context, o *probe.BenchOptions) error {
	if o.Remote == nil {
		url, stop, err := serve.StartLocal(ctx, o.Console, version())
		if err != nil {
			return err
		}
		defer stop()
		if o.Remote, err = account.ParseRemote("URL", url, ""); err != nil {
			return err
		}
		o.Unlimited = true
	}
	return probe.Bench(ctx, o)
}
