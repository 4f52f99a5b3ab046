package probe

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/relay/client"
)

func (d *doctor) lacksPush() bool {
	return d.capabilities == nil || !slices.Contains(d.capabilities.Features, pushwire.Feature)
}

// checkPush stores and deletes a subscription. Nothing is sent to its endpoint, whose name cannot exist.
func (d *doctor) checkPush(ctx context.Context) (status, text, advice string) {
	key, auth := pushwire.DeriveKeys([64]byte{})
	encode := base64.RawURLEncoding.EncodeToString
	_, err := d.sender.request(ctx, fmt.Sprintf(`{"t":%q,"endpoint":"https://doctor.invalid/","p256dh":%q,"auth":%q}`,
		pushwire.PutVerb, encode(key.PublicKey().Bytes()), encode(auth)))
	if err == nil {
		_, err = d.sender.request(ctx, fmt.Sprintf(`{"t":%q}`, pushwire.DeleteVerb))
	}
	if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeQuota {
		return statusFail, "this address has no room left for push subscriptions", "raise --limit push-bytes; behind a reverse proxy, set --trusted-proxy"
	} else if err != nil {
		return statusFail, "it did not store a push subscription: " + err.Error(), "see the relay's log, and check its disk"
	}
	return statusOK, "a subscription is stored and deleted; sotto_pushes_total shows whether pushes get through", ""
}
