// Package push has a relay send Web Push messages for a Go client that is not connected, for example
// through UnifiedPush on Android, and opens them.
//
// Call [Subscribe] whenever the program starts, and whenever its endpoint or its logs change. Pass each push to [Open].
// If no Client is running then, start one with StartOffline and Secondary in its Config, so that it neither waits for the relay nor takes letters.
// Everything that was pushed is also delivered as usual.
//
// Only the logs that were given to Subscribe cause pushes, and Open has only the keys that the Client has. So if a
// [Message] has neither a Letter nor an Entry, or its Count is above 1, the user may have been added to a group, or a
// group may have a new key. The program should then:
//
//  1. Connect with its usual Store and AcceptGroup, and with GroupsOnly in place of Secondary, which leaves the user's
//     letters at the relay. If the identity has other devices, also set Standby.
//  2. Call [client.Client.SyncGroups], and open the logs of all groups that the user has not muted.
//  3. Call Subscribe with those logs, and Open again. What was posted before that causes no push, so read the end of a new log.
//
// Anybody can send such a push, so limit how often the program connects. It must also connect and call Subscribe as soon
// as the push service gives it a new endpoint.
package push

import (
	"context"
	"crypto/ecdh"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// ErrUnsupported means that the relay sends no pushes.
var ErrUnsupported = errors.New("push: the relay sends no pushes; its operator can use --push-contact or node.Config.Push")

// A Subscription says where pushes go, and for what. All letters cause one, unless they are quiet or muted.
type Subscription struct {
	Endpoint string // Endpoint comes from the push service, which may want the PushKey of Client.Capabilities before it issues one.

	Logs  []*history.Log     // up to 1,024, whose entries cause pushes
	Muted []crypto.PublicKey // up to 256 senders, whose letters cause none

	// P256DH and Auth are needed only if the platform decrypts pushes with keys of its own.
	// By default the keys are derived from the client's identity.
	P256DH, Auth []byte
}

// Subscribe replaces the subscription of this device, which lasts until 90 days after its last login. It waits
// while the client is offline. A [*client.RefusedError] with frame.CodeExpired means that the program needs a new endpoint.
//
// Each Config.Store counts as one device, and up to eight devices of an identity can subscribe. The devices share
// Logs and Muted. Each call is compared with this device's previous call, and the entries that it adds or drops are
// added or dropped for all devices.
//
// A Client without a Store counts as a new device each time if it has Config.Standby. Without Config.Standby, it uses
// the identity's one subscription that names no device.
func Subscribe(ctx context.Context, c *client.Client, s Subscription) error {
	parts := extension.PartsOf(c)
	put := pushwire.Put{Endpoint: s.Endpoint, P256DH: s.P256DH, Auth: s.Auth}
	if s.P256DH == nil && s.Auth == nil {
		key, auth := keysOf(parts.Identity)
		put.P256DH, put.Auth = key.PublicKey().Bytes(), auth
	}
	for _, log := range s.Logs {
		id := extension.LogID(log)
		put.Logs = append(put.Logs, id[:]...)
	}
	for _, key := range s.Muted {
		put.Muted = append(put.Muted, key[:]...)
	}
	if _, err := pushwire.DecodePut(encodePut(put)); err != nil {
		return fmt.Errorf("push: %w", err)
	}
	if parts.Device != nil {
		id, err := parts.Device.SetEndpoint(ctx, s.Endpoint)
		if err != nil {
			return fmt.Errorf("push: %w", err)
		}
		put.Device = id
	}
	return request(ctx, parts, encodePut(put))
}

func encodePut(put pushwire.Put) []byte {
	body, _ := json.Marshal(struct { // all its fields can be encoded
		Verb string `json:"t"`
		pushwire.Put
	}{pushwire.PutVerb, put})
	return body
}

// Unsubscribe removes this device's subscription, if there is one. If the device has never subscribed under its own
// name, Unsubscribe removes the subscription that names no device instead. A Client with Config.Standby does nothing
// in this case, because that subscription may belong to another device.
func Unsubscribe(ctx context.Context, c *client.Client) error {
	parts := extension.PartsOf(c)
	sender := parts.Device.Sender()
	if sender.Device == nil && parts.Mode.StandsBy() {
		return nil
	}
	return request(ctx, parts, encodeSender(pushwire.DeleteVerb, sender))
}

// SilenceOthers ends the pushes of the identity's other devices at this relay, and returns how many of them have a
// subscription. Each gets pushes again after its next login as a primary or standby session. This keeps new messages off
// the screen of a lost phone, but does not stop anybody who can unlock it.
//
// A Client that names no device silences its own subscription too, until it calls [Subscribe] again. The error matches
// [errors.ErrUnsupported] if the relay sends no pushes.
func SilenceOthers(ctx context.Context, c *client.Client) (devices int, err error) {
	parts := extension.PartsOf(c)
	response, err := parts.Request(ctx, encodeSender(pushwire.SilenceVerb, parts.Device.Sender()))
	if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeUnknownVerb {
		return 0, fmt.Errorf("%w (%w)", ErrUnsupported, errors.ErrUnsupported)
	}
	if err != nil {
		return 0, err
	}
	var answer struct{ Silenced int }
	err = json.Unmarshal(response.Payload, &answer)
	if err != nil {
		return 0, fmt.Errorf("push: the relay's answer is invalid: %w", err)
	}
	return answer.Silenced, nil
}

func encodeSender(verb string, sender pushwire.Sender) []byte {
	body, _ := json.Marshal(struct { // all its fields can be encoded
		Verb string `json:"t"`
		pushwire.Sender
	}{verb, sender})
	return body
}

func request(ctx context.Context, parts *extension.Parts, body []byte) error {
	_, err := parts.Request(ctx, body)
	if refused, ok := errors.AsType[*client.RefusedError](err); ok && refused.Code == frame.CodeUnknownVerb {
		return ErrUnsupported
	}
	return err
}

func keysOf(id *crypto.Identity) (key *ecdh.PrivateKey, auth []byte) {
	return pushwire.DeriveKeys(id.Sign([]byte(label.PushReceiver)))
}

// A Message is what a push says. Letter and Entry are both nil if the message did not fit, is not for the
// application, as an invitation is, or cannot be verified and opened with the keys that the client has.
type Message struct {
	Count int // how many messages the push stands for, of which this is the latest

	Letter *client.Letter
	Entry  *history.Entry // Entry has only ID, From, Time and Items set.
	Log    *history.Log   // Log is the log that Entry belongs to.
}

// Open reads the body of a push, or its plaintext if the platform has decrypted it. It does not use the connection, and
// changes nothing. Entries are opened if they belong to one of logs.
func Open(c *client.Client, body []byte, logs ...*history.Log) (_ *Message, err error) {
	parts := extension.PartsOf(c)
	if len(body) == pushwire.BodySize { // no plaintext is that long
		key, auth := keysOf(parts.Identity)
		if body, err = pushwire.Decrypt(key, auth, body); err != nil {
			return nil, fmt.Errorf("push: %w", err)
		}
	}
	var p pushwire.Push
	data := &p.Notification.Data
	if json.Unmarshal(body, &p) != nil || data.Version != 1 || data.To != parts.Identity.Public().String() {
		return nil, errors.New("push: the body is not a relay's push for this identity")
	}
	m := &Message{Count: max(1, data.Count)}
	f, err := frame.DecodeBrep(data.Frame)
	if err != nil {
		return m, nil
	}
	m.Letter = extension.Open(c, &f)
	for _, log := range logs {
		entry := extension.Open(log, &f)
		if entry != nil {
			m.Entry, m.Log = entry, log
		}
	}
	return m, nil
}
