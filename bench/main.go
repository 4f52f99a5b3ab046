// Bench compares sotto's channels with nats.go, whose messages it encrypts with AES-256-GCM under a
// fixed key. It builds both servers, runs each as a child process, and connects two clients in this
// process to it over WebSocket on loopback. Run it in its own directory:
//
//	go run . [-run REGEXP] [-rounds 5] [-time 1s] [-cpuprofile FILE]
//
// Within a round the contenders take turns, so that a change in the machine's speed affects all of them.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"runtime/pprof"
	"slices"
	"time"
)

var (
	filter     = flag.String("run", "", "run only what matches this `regexp`, such as calls/channel")
	rounds     = flag.Int("rounds", 5, "how often to measure each contender")
	duration   = flag.Duration("time", time.Second, "the length of one measurement")
	cpuprofile = flag.String("cpuprofile", "", "write a CPU profile of the clients to this `file`")
)

// A contender starts its server and connects two clients to it.
type contender struct {
	name string
	open func(*trial) (pair, error)
}

// The first contender is the baseline.
var contenders = []contender{
	{"nats", openNATS},
	{"channel", func(t *trial) (pair, error) { return openChannels(t, "--limits", "off") }},
	{"channel, default limits", func(t *trial) (pair, error) { return openChannels(t) }},
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal("bench: ", err)
	}
}

func run() error {
	wanted, err := regexp.Compile(*filter)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "sotto-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := buildServers(ctx, dir); err != nil {
		return err
	}
	if *cpuprofile != "" {
		f, err := os.Create(*cpuprofile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}

	fmt.Println("| workload | contender | median | range | against nats |\n|---|---|--:|--:|--:|")
	for _, w := range workloads {
		rates := make([][]float64, len(contenders))
		for range *rounds {
			for i, c := range contenders {
				if !wanted.MatchString(w.name + "/" + c.name) {
					continue
				}
				rate, err := measure(ctx, dir, w, c)
				if err != nil {
					return fmt.Errorf("%s/%s: %w", w.name, c.name, err)
				}
				rates[i] = append(rates[i], rate)
			}
		}
		report(w, rates)
	}
	return nil
}

// report prints a row for each contender that was measured.
func report(w workload, rates [][]float64) {
	for i, r := range rates {
		if len(r) == 0 {
			continue
		}
		ratio := ""
		if i > 0 && len(rates[0]) > 0 {
			ratio = fmt.Sprintf("%.3g", median(r)/median(rates[0]))
		}
		fmt.Printf("| %s | %s | %.0f %s | %.0f to %.0f | %s |\n",
			w.name, contenders[i].name, median(r), w.unit, slices.Min(r), slices.Max(r), ratio)
	}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}
