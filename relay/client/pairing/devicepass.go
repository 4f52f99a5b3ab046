package pairing

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// This file lets a new device into a private relay (spec guests.md, "Linking a device").

// withdrawTimeout is short, because a pass that stays behind expires by itself.
const withdrawTimeout = 2 * time.Second

// Pass returns an access token with which a new device can call [ReceiveIdentity] at a private relay that admits guests, or
// "" if the code has none. It allows nothing else, and reveals only the code's number.
func (c Code) Pass() string { return passwire.DeviceToken(c.number) }

func canRegisterPass(c *client.Client) bool {
	conn := extension.PartsOf(c).Connections.Current()
	return conn != nil && slices.Contains(conn.Features, passwire.DeviceFeature)
}

func newPassNumber() uint32 {
	var random [8]byte
	_, _ = rand.Read(random[:]) // it never fails
	const count = passwire.MaxDeviceNumber - passwire.MinDeviceNumber + 1
	return passwire.MinDeviceNumber + uint32(binary.BigEndian.Uint64(random[:])%count)
}

// registerPass makes the pass of the side's code work, if it has one.
func (s *side) registerPass(ctx context.Context) error {
	searching, cancel := context.WithDeadline(ctx, s.deadline)
	defer cancel()
	err := s.changePass(searching, passwire.PutDeviceVerb)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, context.DeadlineExceeded):
		return ErrExpired
	}
	return fmt.Errorf("pairing: the relay does not admit the new device: %w", err)
}

func (s *side) withdrawPass(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	_ = s.changePass(ctx, passwire.DeleteDeviceVerb)
}

func (s *side) changePass(ctx context.Context, verb string) error {
	if s.code.Pass() == "" {
		return nil
	}
	_, err := extension.PartsOf(s.client).Request(ctx, passwire.DeviceRequest{Verb: verb, Number: s.code.number}.Encode())
	return err
}
