package client

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
)

// MovedError reports that the owner has moved a group to another relay. It matches [ErrGroupElsewhere].
type MovedError struct {
	URL      string
	RelayKey crypto.PublicKey
}

func (e *MovedError) Error() string { return "client: the group has moved to " + e.URL }

// Unwrap returns [ErrGroupElsewhere].
func (e *MovedError) Unwrap() error { return ErrGroupElsewhere }

// AnnounceMove stores a signed move at the group's former relay.
func (g *Group) AnnounceMove(ctx context.Context, former *Client, url string) (removed []crypto.PublicKey, err error) {
	return nil, errors.ErrUnsupported
}
