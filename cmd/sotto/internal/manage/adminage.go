package manage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/admin"
)

// erasesByAge reports whether the subcommand has been given one of the flags for erasing by age.
func (a *Admin) erasesByAge() bool { return a.Before != nil || a.DryRun }

// eraseByAge carries out "all --before TIME" for one kind of data. what names the things that erase counts.
func (a *Admin) eraseByAge(
	ctx context.Context, what string, erase func(context.Context, admin.AgeFilter) (admin.Freed, error),
) error {
	switch {
	case a.Before == nil:
		return UsageError{errors.New("--dry-run works only with all --before TIME")}
	case input.Word(*a.Arg) != "all" || a.Since != nil:
		return UsageError{errors.New("--before works only with the argument all, and without --since")}
	}
	before, err := pastTime("--before", *a.Before)
	if err != nil {
		return err
	}
	freed, err := erase(ctx, admin.AgeFilter{Before: before, DryRun: a.DryRun})
	if err != nil {
		return err
	}
	if freed.UnknownFiles > 0 {
		defer a.Console.Warnf("warning: %d files are left out, because their age is unknown", freed.UnknownFiles)
	}
	if a.DryRun {
		a.Console.Warnf("counting what is from before %s", before.Format(time.RFC3339))
		return a.print(struct {
			WouldDelete int   `json:"would_delete"`
			Bytes       int64 `json:"bytes"`
		}{freed.Count, freed.Bytes}, fmt.Sprintf("%d %s would be deleted, with %d bytes", freed.Count, what, freed.Bytes))
	}
	return a.print(struct {
		Deleted int   `json:"deleted"`
		Bytes   int64 `json:"bytes"`
	}{freed.Count, freed.Bytes}, fmt.Sprintf("%d %s deleted, with %d bytes", freed.Count, what, freed.Bytes))
}
