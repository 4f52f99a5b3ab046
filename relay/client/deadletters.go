package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client/internal/connection"
	"github.com/sotto-relay/sotto/transport"
)

// ErrAttempts is the Letter.Cause of a job that has used up its attempts; see [MaxAttempts].
var ErrAttempts = errors.New("client: the job has failed at each of its attempts")

var errNotDeadLetter = errors.New("client: the letter is not one of DeadLetters")

// DeadLetters returns an iterator over the jobs that the identity's pool has given up, oldest first. Any Client of
// the identity can call it, including a secondary Client. It waits for a connection, and an error ends the loop.
//
// Letter.Cause says why each job is dead. If this Client cannot open a job, or does not admit it because it is not sealed,
// the letter has no Data and its Protection is ProtectionClear. Its From then comes from the relay, and is not authenticated.
func (c *Client) DeadLetters(ctx context.Context) iter.Seq2[*Letter, error] {
	return func(yield func(*Letter, error) bool) {
		page, err := c.listDead(ctx, 0, 0)
		left := page.Total // This bounds the loop, since a job that is revived in it may die again.
		for err == nil && len(page.Jobs) > 0 {
			for _, dead := range page.Jobs {
				l, err := c.openDead(ctx, dead)
				left--
				if !yield(l, err) || err != nil || left <= 0 {
					return
				}
			}
			page, err = c.listDead(ctx, page.Jobs[len(page.Jobs)-1].Seq+1, 0)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// Revive returns a letter from [Client.DeadLetters] to the pool, and resets its count of attempts. The job keeps its
// sender, time and deadline. If the job is no longer dead, the error is a [*RefusedError] with frame.CodeNotFound.
func (c *Client) Revive(ctx context.Context, dead *Letter) error {
	return c.changeDead(ctx, poolwire.ReviveVerb, dead)
}

// DeleteDead deletes a letter from [Client.DeadLetters]. It returns the same errors as [Client.Revive].
func (c *Client) DeleteDead(ctx context.Context, dead *Letter) error {
	return c.changeDead(ctx, poolwire.DeleteVerb, dead)
}

func (c *Client) changeDead(ctx context.Context, verb string, dead *Letter) error {
	if dead == nil || dead.deadSeq == 0 {
		return errNotDeadLetter
	}
	from, id := hex.EncodeToString(dead.From[:]), hex.EncodeToString(dead.ID[:])
	_, err := c.askAboutDead(ctx, poolwire.Request{Type: verb, Seq: dead.deadSeq, From: from, ID: id})
	return err
}

func (c *Client) listDead(ctx context.Context, seq uint64, offset int) (page poolwire.Page, err error) {
	r, err := c.askAboutDead(ctx, poolwire.Request{Type: poolwire.ListVerb, Seq: seq, Offset: uint32(offset)})
	if err != nil {
		return page, err
	}
	if err := json.Unmarshal(r.Payload, &page); err != nil {
		return page, fmt.Errorf("client: the relay's list of dead jobs is malformed: %w", err)
	}
	return page, nil
}

func (c *Client) askAboutDead(ctx context.Context, request poolwire.Request) (*frame.Response, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	r, err := c.requests.Do(ctx, body)
	if isRefused(err, frame.CodeUnknownVerb) {
		return nil, fmt.Errorf("%w: %w", cause.ErrNoPools, err)
	}
	return r, err
}

// openDead returns the letter of a dead job. If the listing had only the start of a large job, openDead fetches the rest.
func (c *Client) openDead(ctx context.Context, dead poolwire.Dead) (*Letter, error) {
	l := &Letter{Time: letterTime(dead.Time, time.Now())}
	if !fields.DecodeHex(l.From[:], dead.From) || !fields.DecodeHex(l.ID[:], dead.ID) {
		return nil, errors.New("client: the relay's list of dead jobs has a malformed sender or ID")
	}

	limit := frame.BrepHeaderSize + maxPayload
	if c.cfg.LargeLetters {
		limit = connection.MaxIncoming
	}
	for len(dead.Data) < dead.Size && dead.Size <= limit {
		page, err := c.listDead(ctx, dead.Seq, len(dead.Data))
		if err != nil {
			return nil, err
		}
		// The job may have been revived or deleted meanwhile.
		if len(page.Jobs) == 0 || page.Jobs[0].Seq != dead.Seq || len(page.Jobs[0].Data) == 0 {
			break
		}
		dead.Data = append(dead.Data, page.Jobs[0].Data...)
	}
	f, err := frame.DecodeBrep(dead.Data)
	if err == nil && len(dead.Data) == dead.Size && isLetter(f.Type) && f.Sender == l.From {
		f.ID = l.ID
		opened, _, err := openLetter(c.receiver.keys, &f, l.Time)
		if errors.Is(err, crypto.ErrUnknownKey) && c.records.Refresh(ctx) == nil {
			c.former.Load()
			opened, _, err = openLetter(c.receiver.keys, &f, l.Time)
		}
		if err == nil && opened.Type <= crypto.File && c.cfg.admits(opened, false) {
			l = opened
		}
	}
	l.Cause = causeOfDeath(dead.Reason)
	l.deadSeq = dead.Seq
	return l, nil
}

func causeOfDeath(reason poolwire.Reason) error {
	switch reason {
	case poolwire.Exhausted:
		return ErrAttempts
	case poolwire.NotSealed:
		return ErrNotSealed
	case poolwire.TooLarge:
		return transport.ErrTooLarge
	}
	return ErrUnreadable
}
