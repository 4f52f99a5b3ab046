package main

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// copyPage returns a directory with a copy of docs/reference/figures.md.
func copyPage(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join("..", "docs", "reference", pageFile))
	require.NoError(t, err)
	docs := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(docs, pageFile), page, 0o600))
	return docs
}

// TestEveryRow runs everything once, too briefly for the figures to mean anything.
func TestEveryRow(t *testing.T) {
	dir, docs := t.TempDir(), copyPage(t)
	s, err := parseFlags([]string{"-rounds", "1", "-time", "20ms", "-connections", "50", "-write", "-dir", dir})
	require.NoError(t, err)
	s.filter = regexp.MustCompile("") // also the rows that the page does not show
	s.warmUp, s.settle, s.fileSize = 0, 0, 1<<20
	s.shareSize, s.shareFiles, s.shareText = 1<<20, 20, 300_000
	s.logEntries, s.logWriters, s.liveReaders, s.historyEntries = 100, 4, 4, 1000
	s.groupMembers, s.groups, s.deviceGroups = 4, 4, 4
	s.invitations, s.chats, s.postponed, s.agents = 4, 2, 100, 3
	s.crowd, s.postSize, s.chatMessages, s.silence = 5, 140_000, 5, 0
	t.Setenv("SOTTO_LIMIT", "invalid") // must not reach the relay
	var out strings.Builder
	require.NoError(t, run(t.Context(), s, docs, &out))

	page, err := os.ReadFile(filepath.Join(docs, pageFile))
	require.NoError(t, err)
	chart, err := os.ReadFile(filepath.Join(docs, chartFile))
	require.NoError(t, err)
	require.NoError(t, xml.Unmarshal(chart, new(struct{})))
	selected, err := selectRows(s.filter)
	require.NoError(t, err)
	for _, c := range selected {
		for _, r := range c.rows {
			line := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(r.name+" | "+c.unit) + ` \| -?\d.*$`).FindString(out.String())
			require.NotEmpty(t, line, r.name)
			if c.table.marker != "" {
				assert.Equal(t, 1, strings.Count(string(page), line), r.name)
			}
			assert.Equal(t, c.table.other == "NATS", strings.Contains(string(chart), ">"+r.name+"<"), r.name)
		}
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, left)
}

func TestWriteMeasuresOnlyThePublishedRows(t *testing.T) {
	s, err := parseFlags([]string{"-write"})
	require.NoError(t, err)
	for _, c := range comparisons {
		for _, r := range c.rows {
			assert.Equal(t, c.table.marker != "", s.filter.MatchString(r.name), r.name)
		}
	}
}

func TestWrongUsage(t *testing.T) {
	for args, want := range map[string]string{
		"fan-out":          "select rows with -run",
		"-rounds 0":        "-rounds must be",
		"-time 0s":         "-time must be",
		"-time 1h":         "-time must be",
		"-connections 0":   "-connections must be",
		"-run (":           "-run: error parsing",
		"-run nothing":     "\n  durable enqueue\n",
		"-run file -write": "cannot be combined",
		"-write":           pageFile,
		"-dir missing":     "choose another place with -dir",
	} {
		s, err := parseFlags(strings.Fields(args))
		if err == nil {
			err = run(t.Context(), s, t.TempDir(), io.Discard)
		}
		assert.ErrorContains(t, err, want, args)
	}
}

// A faultyPair passes each message through fault, which returns those that arrive instead.
type faultyPair struct {
	pair
	fault func(n int, m []byte) [][]byte
}

func (p faultyPair) messages(received func([]byte)) (func([]byte) error, error) {
	n := 0
	return func(m []byte) error {
		time.Sleep(7 * time.Millisecond)
		n++
		for _, m := range p.fault(n, bytes.Clone(m)) {
			received(m)
		}
		return nil
	}, nil
}

func (p faultyPair) stream(received func([]byte)) (func([]byte) error, error) {
	return p.messages(received)
}

func TestFaultsFailTheTrial(t *testing.T) {
	atThird := func(f func(m []byte) [][]byte) func(int, []byte) [][]byte {
		return func(n int, m []byte) [][]byte {
			if n == 3 {
				return f(m)
			}
			return [][]byte{m}
		}
	}
	for name, fault := range map[string]func(int, []byte) [][]byte{
		"none":      atThird(func(m []byte) [][]byte { return [][]byte{m} }),
		"lost":      atThird(func([]byte) [][]byte { return nil }),
		"repeated":  atThird(func(m []byte) [][]byte { return [][]byte{m, m} }),
		"truncated": atThird(func(m []byte) [][]byte { return [][]byte{m[:len(m)-1]} }),
		"changed":   atThird(func(m []byte) [][]byte { m[100]++; return [][]byte{m} }),
		"last ones lost": func(n int, m []byte) [][]byte {
			if n > 3 {
				return nil
			}
			return [][]byte{m}
		},
	} {
		for _, workload := range []func(opener) measurement{messages, stream} {
			synctest.Test(t, func(t *testing.T) {
				g := &rig{settings: &settings{duration: 100 * time.Millisecond}, programs: t.TempDir()}
				_, err := g.runTrial(context.Background(), workload(func(t *trial) (pair, error) {
					t.server = new(server)
					return faultyPair{fault: fault}, nil
				}))
				assert.Equal(t, name != "none", err != nil, "%s: %v", name, err)
			})
		}
	}
}

// A faultyStore is a log in memory, whose entries are passed through fault before they are read.
type faultyStore struct {
	mu      sync.Mutex
	entries [][]byte
	fault   func(entries [][]byte) [][]byte
}

func (s *faultyStore) writer(int) (func([][]byte) error, error) {
	return func(items [][]byte) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.entries = append(s.entries, bytes.Join(items, nil))
		return nil
	}, nil
}

func (s *faultyStore) reader(size int) (func(func([][]byte) bool) error, error) {
	return func(received func([][]byte) bool) error {
		for _, e := range s.fault(s.entries) {
			if !received(slices.Collect(slices.Chunk(e, size))) {
				break
			}
		}
		return nil
	}, nil
}

func TestFaultsOfALogFailTheTrial(t *testing.T) {
	for name, fault := range map[string]func([][]byte) [][]byte{
		"none":      func(e [][]byte) [][]byte { return e },
		"last lost": func(e [][]byte) [][]byte { return e[:len(e)-1] },
		"repeated":  func(e [][]byte) [][]byte { return slices.Insert(e, 1, e[0]) },
		"reordered": func(e [][]byte) [][]byte { slices.Reverse(e); return e },
		"truncated": func(e [][]byte) [][]byte { e[3] = e[3][:messageSize]; return e },
		"changed":   func(e [][]byte) [][]byte { e[3][200]++; return e },
	} {
		g := &rig{settings: &settings{logEntries: 20, logWriters: 4}, programs: t.TempDir()}
		_, err := g.runTrial(t.Context(), catchUp(func(t *trial) (store, error) {
			t.server = new(server)
			return &faultyStore{fault: fault}, nil
		}, 2, 1))
		assert.Equal(t, name != "none", err != nil, "%s: %v", name, err)
	}
}

type readerConn struct {
	net.Conn
	r io.Reader
}

func (c readerConn) Read(b []byte) (int, error) { return c.r.Read(b) }

// readAll returns what a wire makes of the WebSocket frames in r.
func readAll(r io.Reader) (data []byte, err error) {
	w := &wire{conn: readerConn{r: r}, websocket: true, buf: make([]byte, 16)}
	for err == nil {
		err = w.read()
		data, w.in = append(data, w.in...), nil
	}
	return data, err
}

func FuzzWebSocketFrames(f *testing.F) {
	long := []byte(newMessage(304, 0))
	frames := slices.Concat([]byte("\x82\x02ab\x89\x01p\x02\x00\x80\x7e\x01\x30"), long, []byte("\x82\x7f\x00\x00\x00\x00\x00\x00\x00\x01c"))
	data, err := readAll(bytes.NewReader(frames))
	require.ErrorIs(f, err, io.EOF)
	require.Equal(f, slices.Concat([]byte("ab"), long, []byte("c")), data)
	f.Add(frames)
	f.Add([]byte("\x82\x01a\x88\x02\x03\xe8"))
	f.Fuzz(func(t *testing.T, frames []byte) {
		whole, wholeErr := readAll(bytes.NewReader(frames))
		single, singleErr := readAll(iotest.OneByteReader(bytes.NewReader(frames)))
		require.Equal(t, whole, single, "the result must not depend on how the bytes arrive")
		require.Equal(t, errors.Is(wholeErr, io.EOF), errors.Is(singleErr, io.EOF))
	})
}

func FuzzSplitNATS(f *testing.F) {
	f.Add([]byte("MSG u.1 1 2\r\nab\r\nPING\r\n"))
	f.Add([]byte("-ERR 'Slow Consumer'\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		p := &natsPeer{wire: &wire{conn: readerConn{r: bytes.NewReader(b)}, buf: make([]byte, 16)}}
		for p.receive(func(payload []byte) error {
			require.True(t, bytes.Contains(b, payload))
			return nil
		}) == nil {
		}
	})
}

func TestChartShowsLowerLatencyAsAhead(t *testing.T) {
	r := &report{results: []result{{table: routingTable, unit: latencyUnit, sotto: []sample{{value: 10}}, nats: []sample{{value: 30}}}}}
	assert.Contains(t, r.chart(), ">3.00<")
}

func TestTables(t *testing.T) {
	nats := []sample{{value: 1000, serverCPU: 2}, {value: 4000, serverCPU: 2}, {value: 2000, serverCPU: 9}}
	r := &report{withCPU: true, results: []result{
		{table: routingTable, name: "a", unit: "x/s", nats: nats, sotto: []sample{{value: 1234567, serverCPU: 0.5}}},
		{table: routingTable, name: "b", unit: "x/s", nats: nats, sotto: []sample{{value: 10}, {value: 20}}, sharesNATS: true},
	}}
	assert.Contains(t, r.table(routingTable), "| a | x/s | 1,230,000 | 2,000 (1,000–4,000) | 617 | 0.500 | 2.00 | 0.250 |\n")
	r.withCPU = false
	assert.Contains(t, r.table(routingTable), "| b | x/s | 15.0 (10.0–20.0) | as above | 0.00750 |\n")
	assert.Equal(t, "1,000", figure(999.9))
	assert.Equal(t, "n/a", figure(math.Inf(1)))

	docs := copyPage(t)
	require.NoError(t, writeDocs(docs, r))
	first, err := os.ReadFile(filepath.Join(docs, pageFile))
	require.NoError(t, err)
	second, err := updatedPage(docs, r)
	require.NoError(t, err)
	assert.Equal(t, string(first), second)
}
