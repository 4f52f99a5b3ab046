package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

func (t *trial) smallFiles() source { return source{t.shareFiles, 1 << 10} }

// shareSmallFiles measures files from a folder to a synced folder.
func shareSmallFiles(t *trial) (sample, error) {
	return t.smallFiles().measureShare(t, float64(t.shareFiles))
}

// tarSmallFiles is the baseline of shareSmallFiles.
func tarSmallFiles(t *trial) (sample, error) {
	t.server = new(server)
	return t.smallFiles().measureCopy(t, float64(t.shareFiles), func(dir string) (func() time.Duration, error) {
		const script = `tar -cf - -C "$1" "$2" | tar -xf - -C "$3" && sync`
		sh := exec.CommandContext(t.ctx, "sh", "-c", script, "sh", filepath.Dir(dir), filepath.Base(dir), t.downloads())
		sh.Stderr = new(bytes.Buffer)
		return func() time.Duration {
			t.check(sh.Start())
			return t.waitFor(sh)
		}, os.Mkdir(t.downloads(), 0o700)
	})
}

// shareMemory measures the peak of resident memory, in MiB, of whichever side needs more for the large
// file, or for a part of it.
func shareMemory(divisor int) measurement {
	return func(t *trial) (sample, error) {
		dir, err := source{1, t.shareSize / divisor}.create(t)
		if err != nil {
			return sample{}, err
		}
		x, err := startTransfer(t, dir)
		if err != nil {
			return sample{}, err
		}
		if err := x.get.Start(); err != nil {
			return sample{}, err
		}
		var peak float64
		pids := []int{x.share.Process.Pid, x.get.Process.Pid}
		t.senders.Go(func() {
			for ; t.running(); t.sleep(5 * time.Millisecond) {
				for _, pid := range pids {
					peak = max(peak, peakMemory(pid)) // the peak that wait reports would include this process
				}
			}
		})
		t.waitFor(x.get, x.share)
		t.stopping.Store(true)
		t.senders.Wait()
		return sample{value: peak}, nil
	}
}
