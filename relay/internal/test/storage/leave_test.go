package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
)

func (p *logPeer) tryLeave(epoch uint32) string {
	p.t.Helper()
	return string(p.request(logs.LeaveRequest(firstRoster.Address(), epoch)))
}

func (p *logPeer) leave(epoch uint32) {
	p.t.Helper()
	require.Contains(p.t, p.tryLeave(epoch), `"ok":true`)
}

func (p *logPeer) hasLeft(id *crypto.Identity) bool {
	p.t.Helper()
	answer := p.request(logs.HasLeftRequest(firstRoster.Address(), id.Public()))
	left, err := logs.DecodeHasLeft(answer)
	require.NoError(p.t, err, "%s", answer)
	return left
}

func (p *logPeer) invitation(anchor logs.Anchor) *frame.Brep {
	return p.readFrame(logs.Read{Log: rosterLog, Mode: logs.Invitation, After: anchor})
}

func leftRow(r *roster.Roster) logs.GroupRow {
	row := rowOf(r, false)
	row.Left = true
	return row
}

func TestLeavingLastsUntilTheKeyIsAddedAgain(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, admin, member := a.host(), a.logPeer(groupAdmin), b.logPeer(groupMember)
		member.add(feed, "hello")
		assert.False(t, owner.hasLeft(groupMember))
		member.leave(math.MaxUint32)
		assert.True(t, owner.hasLeft(groupMember))
		assert.True(t, admin.hasLeft(groupMember))
		for _, other := range []*crypto.Identity{groupOwner, groupAdmin, groupOutcast} {
			assert.False(t, owner.hasLeft(other))
		}
		assert.Empty(t, member.groups())
		member.refused(frame.CodeNotInRoom, member.invitation(logs.Anchor{}))

		second := owner.change(firstRoster, func(r *roster.Roster) { r.Epoch++ })
		assert.True(t, owner.hasLeft(groupMember))
		assert.Empty(t, member.groups())

		third := owner.change(second, addMemberAgain)
		assert.False(t, owner.hasLeft(groupMember))
		member.requireGroup(third, false)
		member.must(member.invitation(logs.Anchor{}))

		member.must(member.compare(third))
		member.leave(second.Epoch)
		member.requireGroup(third, true) // a late request changes nothing

		member.leave(third.Epoch)
		member.leave(second.Epoch)
		assert.Equal(t, []logs.GroupRow{leftRow(third)}, member.rows())
	})
}

func TestEpochOfJoiningAboveTheRostersCountsAsZero(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		member := r.logPeer(groupMember)
		member.leave(1)
		owner.change(firstRoster, func(r *roster.Roster) {
			addMemberAgain(r)
			r.Members[1].Since = math.MaxUint32
		})
		assert.True(t, owner.hasLeft(groupMember))
		assert.Empty(t, member.groups())
	})
}

func TestUseEndsLeaving(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner, member := a.host(), b.logPeer(groupMember)
		secondary := a.secondaryLogPeer(groupMember)
		for _, leaver := range []*logPeer{member, secondary, member, secondary} {
			member.add(feed, "hello")
			assert.False(t, owner.hasLeft(groupMember))
			secondary.requireGroup(firstRoster, true)
			leaver.leave(1)
			assert.True(t, owner.hasLeft(groupMember))
			assert.Empty(t, member.groups())
		}
	})
}

func TestLeavingSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	run := func(f func(*rig)) {
		db, err := disk.Open(dir, &disk.Options{Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer db.Close()
		r := newRig(t, withLogs(db.Inbox(), func(s *relay.Server) { s.State = db.State() }))
		defer r.server.Close()
		f(r)
	}
	run(func(r *rig) {
		r.host()
		r.logPeer(groupMember).leave(1)
	})
	run(func(r *rig) {
		member := r.logPeer(groupMember)
		assert.Empty(t, member.groups())
		assert.Equal(t, []logs.GroupRow{leftRow(firstRoster)}, member.rows())
	})
}

func TestLeavingIsErasedAndSwept(t *testing.T) {
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		member := r.logPeer(groupMember)
		member.leave(1)
		member.request([]byte(`{"t":"erase"}`))
		member.requireGroup(firstRoster, false)

		member.leave(1)
		synctest.Wait() // a scan that is still running would sweep the mark right after the removal
		owner.change(firstRoster, removeMember)
		require.Equal(t, 1, countMarks(t, r))
		time.Sleep(7 * time.Minute)
		assert.Zero(t, countMarks(t, r))
	})
}

func TestLeftGroupsMakeRoomForInvitations(t *testing.T) {
	testenv.Medium(t)
	listingBubble(t, func(t *testing.T, r *rig, _ *listingStore) {
		r.logPeer(groupOwner).invite(300)
		synctest.Wait()
		member := r.logPeer(groupMember)
		first := member.groups()
		require.Len(t, first, 256, "the limit for one owner")
		for _, row := range first {
			member.request(logs.LeaveRequest(roster.Address(row.Owner, row.ID), 1))
		}
		assert.Len(t, member.groups(), 300-256)
		rows := member.rows()
		assert.Len(t, rows, 300)
		assert.Equal(t, 256, slices.IndexFunc(rows, func(row logs.GroupRow) bool { return !row.Left }))
	})
}

func TestLeftGroupsAndInvitationsAreNotRenewed(t *testing.T) {
	const ttl = 4 * time.Hour
	logBubble(t, func(s *relay.Server) { s.Limits.LogTTL = ttl }, func(t *testing.T, r *rig, owner *logPeer) {
		member := r.logPeer(groupMember)
		member.add(feed, "hello")
		require.NoError(t, member.Close())
		require.NoError(t, owner.Close())
		time.Sleep(ttl)
		member, admin := r.logPeer(groupMember).listen(), r.logPeer(groupAdmin)
		member.leave(1)
		assert.Len(t, member.rows(), 1)
		admin.must(admin.invitation(logs.Anchor{ID: firstRoster.ID}))
		assert.True(t, admin.hasLeft(groupMember))
		admin.requireGroup(firstRoster, false)
		time.Sleep(ttl / 2)
		assert.Empty(t, r.logPeer(groupOwner).groups())
	})
}

func removeEverybody(r *roster.Roster) {
	r.Admins = roster.SignAdmins(groupOwner, r.Admins.Group, 2, nil)
	r.Members = nil
	r.Epoch++
}

func TestSoleOwnerEndsItsGroup(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		owner := a.host()
		last := owner.change(firstRoster, removeEverybody)
		b.logPeer(groupOwner).requireGroup(last, true)
		for range 2 {
			a.logPeer(groupOwner).leave(last.Epoch)
			assert.Empty(t, b.logPeer(groupOwner).groups())
		}
		owner = a.logPeer(groupOwner)
		owner.must(owner.compare(last))
		assert.Empty(t, owner.groups(), "a device that has not heard of the end does not undo it")

		member := b.logPeer(groupMember)
		member.refused(frame.CodeExpired, member.rosterFrame(firstRoster, true))

		next := owner.change(last, func(r *roster.Roster) { r.Epoch++ })
		owner.requireGroup(next, true)
	})
}

func TestInvalidLeaving(t *testing.T) {
	group, key := firstRoster.Address(), groupMember.Public()
	logBubble(t, nil, func(t *testing.T, r *rig, owner *logPeer) {
		member, outcast := r.logPeer(groupMember), r.logPeer(groupOutcast)
		for _, c := range []struct {
			peer    *logPeer
			request []byte
			code    frame.Code
			reason  string
		}{
			{member, []byte(`{"t":"leave_group","epoch":1}`), frame.CodeMalformed, "32 hexadecimal"},
			{member, fmt.Appendf(nil, `{"t":"leave_group","group":"%x","epoch":"1"}`, group[:]), frame.CodeMalformed, "epoch"},
			{member, logs.LeaveRequest(group, 0), frame.CodeMalformed, "epoch"},
			{member, logs.LeaveRequest(logs.Group{1}, 1), frame.CodeNotInRoom, "no roster"},
			{outcast, logs.LeaveRequest(group, 1), frame.CodeNotInRoom, "no roster"},
			{owner, logs.LeaveRequest(group, 1), frame.CodeDenied, "owner"},
			{owner, fmt.Appendf(nil, `{"t":"has_left","group":"%x","key":"00"}`, group[:]), frame.CodeMalformed, "64 hexadecimal"},
			{member, logs.HasLeftRequest(group, key), frame.CodeDenied, "admin"},
			{outcast, logs.HasLeftRequest(group, key), frame.CodeNotInRoom, "no roster"},
		} {
			answer := string(c.peer.request(c.request))
			denied(t, c.code, answer)
			assert.Contains(t, answer, c.reason)
		}
		assert.Zero(t, countMarks(t, r))
	})
}

func TestLeavingAsksThePolicy(t *testing.T) {
	deny := func(s *relay.Server) {
		s.Policy.Join = func(context.Context, relay.JoinInfo) error { return &relay.Refusal{Code: relay.CodeDenied} }
	}
	logBubble(t, deny, func(t *testing.T, r *rig, owner *logPeer) {
		denied(t, frame.CodeDenied, r.logPeer(groupMember).tryLeave(1))
		denied(t, frame.CodeDenied, string(owner.request(logs.HasLeftRequest(firstRoster.Address(), groupMember.Public()))))
		assert.Zero(t, countMarks(t, r))
	})
}

func TestEndingAGroupNeedsPermissionToWrite(t *testing.T) {
	var isFrozen atomic.Bool
	freeze := func(s *relay.Server) {
		s.Policy.Publish = func(context.Context, relay.SendInfo) error {
			if isFrozen.Load() {
				return &relay.Refusal{Code: relay.CodeDenied}
			}
			return nil
		}
	}
	logBubble(t, freeze, func(t *testing.T, r *rig, owner *logPeer) {
		last := owner.change(firstRoster, removeEverybody)
		isFrozen.Store(true)
		denied(t, frame.CodeDenied, owner.tryLeave(last.Epoch))
		owner.requireGroup(last, true)
	})
}

// An unwritableState fails each Put with err, unless that is nil.
type unwritableState struct {
	inbox.State
	err error
}

func (s *unwritableState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.err != nil {
		return s.err
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestLeavingWithAFailingState(t *testing.T) {
	for code, err := range map[frame.Code]error{
		frame.CodeStorageFull: inbox.ErrStorageFull,
		frame.CodeInternal:    errors.New("the disk is busy"),
	} {
		state := &unwritableState{State: inbox.NewMemoryState(nil)}
		logBubble(t, func(s *relay.Server) { s.State = state }, func(t *testing.T, r *rig, owner *logPeer) {
			member := r.logPeer(groupMember)
			failing := func(f func()) {
				synctest.Wait()
				state.err = err
				f()
				synctest.Wait()
				state.err = nil
			}
			failing(func() { denied(t, code, member.tryLeave(1)) })
			assert.False(t, owner.hasLeft(groupMember))

			member.leave(1)
			failing(func() { member.add(feed, "hello") })
			member.add(feed, "again")
			assert.False(t, owner.hasLeft(groupMember), "the next use has stored the mark")
		})
	}
}
