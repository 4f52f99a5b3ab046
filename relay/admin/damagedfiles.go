package admin

import (
	"context"
	"encoding/hex"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
)

// FindDamagedFiles counts the stored files that have all of their segments with the right sizes, in the stores of a relay that
// is not running. It calls found for each other file, with the id that [Admin.EraseFiles] takes. A file also counts as damaged if
// one of its segments cannot be listed or opened. Only a file's readers can verify its bytes.
func FindDamagedFiles(
	ctx context.Context, state inbox.State, files blob.Store, found func(id string, cause error),
) (whole int, err error) {
	return filestore.FindDamaged(ctx, state, files, func(id fileframe.ID, cause error) {
		found(hex.EncodeToString(id[:]), cause)
	})
}

// CountDamagedFiles counts the stored files of the running relay that [FindDamagedFiles] would report.
func (a *Admin) CountDamagedFiles(ctx context.Context) (int, error) {
	keeper, err := a.fileKeeper()
	if err != nil {
		return 0, err
	}
	return keeper.CountDamaged(ctx)
}
