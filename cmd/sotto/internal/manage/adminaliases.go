package manage

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/relay"
)

// FreeAlias lets another key register an alias of the json dialect.
func (a *Admin) FreeAlias(ctx context.Context) error {
	who, err := a.target(ctx)
	if err != nil {
		return err
	}
	if who.Address.Realm != relay.RealmJSON {
		return UsageError{errors.New("that is not an alias of the json dialect; write it as json:NAME")}
	}
	freed, err := a.Relay.FreeAlias(ctx, who.Address.Name)
	if err != nil {
		return err
	}
	words := "the alias is free"
	if !freed {
		words = "was not bound to a key"
	}
	result := struct {
		Target string `json:"target"`
		Freed  bool   `json:"freed"`
	}{showTarget(who, addressInJSON), freed}
	return a.print(result, showTarget(who, showAddress)+": "+words)
}
