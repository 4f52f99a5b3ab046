package filestore

import (
	"cmp"
	"fmt"
	"math"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A room is the space for files at one moment, in bytes.
type room struct {
	limit int64 // for all files
	free  int64 // what the store itself can still take
}

// room returns the space for files when they use total bytes.
func (c *Config) room(total int64) room {
	if !c.Store.Durable() {
		return room{cmp.Or(c.StoreBytes, memlimit.Share(16, 1<<30)), math.MaxInt64}
	}
	if gauge, ok := c.Store.(blob.Gauge); ok {
		if free, known := gauge.Free(); known {
			return room{cmp.Or(c.StoreBytes, total/2+free/2), free}
		}
	}
	return room{cmp.Or(c.StoreBytes, 64<<30), math.MaxInt64}
}

// left returns what any source can add, and what one that has own bytes can. A source may have half of what
// it leaves free, so there is always something for the next one.
func (r room) left(total, own int64) (anybody, source int64) {
	anybody = max(min(r.limit-total, r.free), 0)
	return anybody, max((anybody-2*own)/3, 0)
}

// fits returns a check for ledger.change, which refuses more bytes than a source can add.
func (c *Config) fits(source Source, more int64) func(total, own int64) error {
	return func(total, own int64) error {
		switch anybody, share := c.room(total).left(total, own); {
		case more > anybody && c.StoreBytes == 0 && !c.Store.Durable():
			return errLittleRoom
		case more > anybody:
			return errFull
		case more > share && source != Source{}:
			return &msg.Refusal{Code: msg.CodeQuota, Reason: "your network address has used up its share of the relay's room for files, " +
				"except for " + sizeText(share) + "; erase files, wait until some expire, or ask the operator to raise file-store-bytes"}
		}
		return nil
	}
}

var errFull = &msg.Refusal{
	Code:   msg.CodeStorageFull,
	Reason: "the relay has no room for this file; try again later, or ask the operator to free disk space or raise file-store-bytes",
}

var errLittleRoom = &msg.Refusal{
	Code: msg.CodeStorageFull,
	Reason: "the relay has no room for this file, since it keeps few without a durable store; " +
		"its operator can raise file-store-bytes, leave out --memory, or set node.Config.Durable for a store that is durable",
}

// checkSize refuses a sealed size beyond the limit for one file.
func (c *Config) checkSize(size int64) error {
	if size <= fileframe.SealedSize(min(c.FileBytes, fileframe.MaxSize/2)) {
		return nil
	}
	return &msg.Refusal{Code: msg.CodeTooLarge, Reason: "this relay stores files of up to " + sizeText(c.FileBytes) + "; its operator can raise file-bytes"}
}

func sizeText(n int64) string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if scale := int64(1) << (30 - 10*i); n >= scale {
			return fmt.Sprintf("%.4g %s", float64(n)/float64(scale), unit)
		}
	}
	return fmt.Sprintf("%d bytes", n)
}
