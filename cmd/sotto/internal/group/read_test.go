//go:build long || medium

package group

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
)

func TestNoTimeStopsAReader(t *testing.T) {
	const now = 1_800_000_000_000
	for _, millis := range []int64{now, now * 1000, math.MaxInt64, math.MinInt64} {
		for _, json := range []bool{true, false} {
			var out strings.Builder
			o := &Options{Console: console.New(nil, &out, nil), JSON: json}
			r := &reader{session: &session{Options: o, account: new(account.Account)}}
			update := chat.Update{Time: time.UnixMilli(millis), Messages: []chat.Message{{Text: "hello"}}}
			require.NoError(t, r.show(t.Context(), update))
			assert.Contains(t, out.String(), "hello")
			assert.Equal(t, json && millis == now, strings.Contains(out.String(), `"time"`))
		}
	}
}

func TestOnlyAFaultOfThisSideStopsAReaderAtAFile(t *testing.T) {
	for err, isOfFile := range map[error]bool{
		fmt.Errorf("%w: why", files.ErrUnsupported):    true,
		&client.RefusedError{Code: frame.CodeDenied}:   true,
		&os.LinkError{Err: syscall.EINVAL}:             true,
		&client.RefusedError{Code: frame.CodeInternal}: false,
		&fs.PathError{Err: syscall.ENOSPC}:             false,
		client.ErrClosed:                               false,
	} {
		assert.Equal(t, isOfFile, isFaultOfFile(err), "%v", err)
	}
}
