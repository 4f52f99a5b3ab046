//go:build long || medium

package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestSendFileWhoseSizeIsWrong(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/proc/version", "/sys/class/net/lo/mtu", "/proc/kallsyms"} { // the last is often too large for one message
		t.Run(filepath.Base(path), func(t *testing.T) {
			want, err := os.ReadFile(path)
			if err != nil {
				t.Skip(err)
			}
			simulate(t, func(t *testing.T, ann, bob *user) {
				recv := bob.start("", "recv", "--idle=1m")
				assert.Contains(t, ann.succeeds("send", bob.address, path).out, ", "+console.InUnits(int64(len(want)))+"\n")
				recv.exits(0)
				got, err := os.ReadFile(filepath.Join(bob.dir, filepath.Base(path)))
				require.NoError(t, err)
				assert.InEpsilon(t, len(want), len(got), 0.01) // the kernel's symbols may change
			})
		})
	}
}

func TestSendKindsOfStandardInput(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		send := func(path string, offset int64, args ...string) *running {
			f, err := os.Open(path)
			require.NoError(t, err)
			t.Cleanup(func() { f.Close() })
			_, err = f.Seek(offset, io.SeekStart)
			require.NoError(t, err)
			return startDialing(t.Context(), t, ann.dial, f, environment{"SOTTO_IDENTITY": ann.identity}, append([]string{"send", bob.address}, args...)...)
		}
		for i, arg := range []string{"-", "/dev/stdin"} {
			assert.Contains(t, send(os.DevNull, 0, arg).exits(cli.ExitFailed).errOut, "standard input is closed")
			assert.Contains(t, send(t.TempDir(), 0, arg).exits(cli.ExitFailed).errOut, "is a directory")
			assert.Contains(t, send(fileWith(t, "head,rest"), 5, arg, "--name", fmt.Sprint(i)).exits(0).out, ", 4 B\n")
		}
		ann.start("once", "send", bob.address, "-", "/dev/stdin").exits(cli.ExitUsage)
		assert.Contains(t, ann.succeeds("send", bob.address, "-", "--json").out, `"bytes":0`)
		assert.Contains(t, ann.succeeds("send", bob.address, "-").out, ", 0 B\n")
		bob.succeeds("recv")
		assert.Equal(t, []string{"0", "1", "stdin", "stdin (2)"}, bob.files())
		bob.has("0", []byte("rest"))
		bob.has("1", []byte("rest"))
	})
}

func TestSendFileThatGrows(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, send, recv := sendSlowly(t, ann, bob)
		before, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.Truncate(path, 7<<20))
		assert.Contains(t, send.exits(0).errOut, "the recipient gets an earlier state")
		recv.exits(0)
		bob.has("film.mp4", before)
	})
}

func TestSendFileRewrittenBetweenAttempts(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, until := range []string{"stored", "read"} {
		for _, isOnline := range []bool{true, false} {
			t.Run(fmt.Sprint(until, isOnline), func(t *testing.T) {
				simulate(t, func(t *testing.T, ann, bob *user) {
					path, send, recv := sendSlowly(t, ann, bob, "--until", until)
					send.end()
					if !isOnline {
						recv.end()
					}
					info, err := os.Stat(path)
					require.NoError(t, err)
					want := bytes.Repeat([]byte{1}, int(info.Size()))
					require.NoError(t, os.WriteFile(path, want, 0o600))
					require.NoError(t, os.Chtimes(path, time.Time{}, info.ModTime())) // as cp -p and rsync do
					send = ann.start("", "send", bob.address, path, "--until", until, "--timeout=1m")
					if !isOnline {
						time.Sleep(30 * time.Second)
						bob.start("", "recv")
					}
					send.exits(0)
					time.Sleep(time.Minute)
					bob.has("film.mp4", want)
				})
			})
		}
	}
}
