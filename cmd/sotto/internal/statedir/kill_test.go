//go:build long || medium

package statedir

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
)

const (
	senderVariable = "STATEDIR_TEST_SENDER"
	offline        = "offline" // in place of a relay's URL

	processes       = 4
	killsPerProcess = 2 // in each directory
	lettersPerRun   = 20
)

var owner = testenv.NumberedIdentity(1)

func TestMain(m *testing.M) {
	if os.Getenv(senderVariable) != "" {
		log.Fatal(runSender(os.Args[1], os.Args[2], os.Args[3]))
	}
	m.Run()
}

// connect starts a client of the owner.
func connect(ctx context.Context, url string, config client.Config) (*client.Client, error) {
	config.Identity = owner
	config.Logger = slog.New(slog.DiscardHandler)
	config.Trace = &client.Trace{StoreFailed: func(err error) { log.Fatal(err) }}
	if url == offline {
		config.StartOffline = true
		config.Dial = func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed }
		return client.New(ctx, &config)
	}
	usual, err := dial.Config(url, owner, nil)
	if err != nil {
		return nil, err
	}
	config.Dial = usual.Dial
	return client.New(ctx, &config)
}

// runSender is a process that sends letters to the owner until it is killed. It prints a line when it starts, one
// when the directory is open, and then the text of each letter that Send has accepted.
func runSender(dir, url, name string) error {
	ctx := context.Background()
	fmt.Println()
	s, err := Open(ctx, dir)
	if err != nil {
		return err
	}
	fmt.Println()
	c, err := connect(ctx, url, client.Config{Store: s, Secondary: true, PendingMessages: 1000})
	if err != nil {
		return err
	}
	for i := range lettersPerRun {
		text := fmt.Sprint(name, "-", i)
		if _, err := c.Send(ctx, owner.Public(), client.Text(text), client.NoWait()); err != nil {
			return err
		}
		fmt.Println(text)
	}
	_, err = os.Stdin.Read(make([]byte, 1)) // returns if the test ends
	return err
}

// killSender kills a sender some time after it has printed a number of lines, and returns the letters that it has accepted.
func killSender(t *testing.T, dir, url, name string, lines int, delay time.Duration) (accepted []string) {
	cmd := exec.Command(os.Args[0], dir, url, name)
	cmd.Env = append(os.Environ(), senderVariable+"=1")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	_, err := cmd.StdinPipe()
	assert.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	if !assert.NoError(t, err) || !assert.NoError(t, cmd.Start()) {
		return nil
	}
	for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
		if text := scanner.Text(); text != "" {
			accepted = append(accepted, text)
		}
		lines--
		if lines == 0 {
			time.Sleep(delay)
			assert.NoError(t, cmd.Process.Kill())
		}
	}
	_ = cmd.Wait()
	assert.Empty(t, stderr.String())
	return accepted
}

// writeReleased makes a directory as earlier releases did. One letter waits at the relay, sealed to a card whose
// keys are only in that directory, and another is in the outbox.
func writeReleased(t *testing.T, dir, url string) (letters []string) {
	withOld(t, dir, func(db *disk.DB) {
		c, err := connect(t.Context(), url, client.Config{Store: db.State()})
		require.NoError(t, err)
		require.NoError(t, c.PublishCard(t.Context()))
		require.NoError(t, c.Close())
		for _, target := range []string{url, offline} {
			c, err := connect(t.Context(), target, client.Config{Store: db.State(), Secondary: true})
			require.NoError(t, err)
			wait := client.Until(client.Stored)
			if target == offline {
				wait = client.NoWait()
			}
			_, err = c.Send(t.Context(), owner.Public(), client.Text(target), wait)
			require.NoError(t, err)
			require.NoError(t, c.Close())
			letters = append(letters, target)
		}
	})
	return letters
}

func receiveAll(t *testing.T, s inbox.State, url string, letters []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := connect(ctx, url, client.Config{Store: s})
	require.NoError(t, err)
	defer c.Close()
	missing := make(map[string]bool)
	for _, text := range letters {
		missing[text] = true
	}
	for letter, err := range c.Messages(ctx) {
		require.NoError(t, err, "missing: %v", missing)
		delete(missing, letter.Text())
		if len(missing) == 0 {
			return
		}
	}
	t.Fatalf("missing: %v", missing)
}

// Each round starts with the directory of a release, so that some of the kills interrupt its conversion.
func TestKilledProcessesLoseNoLetter(t *testing.T) {
	kills := 200
	if testenv.Quick() {
		kills = processes * killsPerProcess
	}
	seed := testenv.FreshSeed(t)
	for round := range kills / processes / killsPerProcess {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			relay, err := node.New(node.Config{
				Identity: testenv.Identity(t), InMemory: true, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}},
				Logger: slog.New(slog.DiscardHandler),
			})
			require.NoError(t, err)
			defer relay.Close()
			dir, url := t.TempDir(), relay.URLs()[0]
			letters := writeReleased(t, dir, url)

			// The first kills come while the directory is being opened, and the others while letters are being sent.
			for run := range killsPerProcess {
				accepted := make([][]string, processes)
				var killing sync.WaitGroup
				for p := range processes {
					random := rand.New(rand.NewPCG(seed, uint64(round<<16|run<<8|p)))
					lines, delay := 1, random.Int64N(int64(time.Millisecond)<<(round%8+1))
					if run > 0 {
						lines, delay = 2+random.IntN(lettersPerRun), random.Int64N(int64(time.Millisecond))
					}
					target := []string{url, offline}[p%2]
					name := fmt.Sprint(run, "-", p)
					killing.Go(func() { accepted[p] = killSender(t, dir, target, name, lines, time.Duration(delay)) })
				}
				killing.Wait()
				t.Logf("staged: %t, marked: %t", exists(dir, stagedName), hasMarker(dir))
				letters = append(letters, slices.Concat(accepted...)...)
			}
			receiveAll(t, open(t, dir), url, letters)
		})
	}
}
