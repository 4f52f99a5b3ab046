package poolwire

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func FuzzFrames(f *testing.F) {
	f.Add(Job{Sender: [32]byte{1}, Attempt: 3, Discarded: true}.Append(nil))
	f.Add(Work{Sender: [32]byte{2}, Op: Fail, Value: 4000}.Append(nil))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if work, err := DecodeWork(b); err == nil {
			assert.Equal(t, b, work.Append(nil))
		}
		if job, err := DecodeJob(b); err == nil {
			again, err := DecodeJob(job.Append(nil))
			assert.NoError(t, err)
			assert.Equal(t, job, again)
			assert.Equal(t, b[:len(b)-1], job.Append(nil)[:len(b)-1])
		}
	})
}
