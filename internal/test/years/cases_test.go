//go:build long || medium

package years

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// These cases have failed before, and short lives seldom meet them.

const (
	publicSeed  = 1
	privateSeed = 2
)

// runCase begins with a group of three. member has read its chat and is offline, and the owner knows its card.
func runCase(t *testing.T, seed uint64, run func(w *world, owner, member *device)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, life{seed: seed})
		w.foundGroup()
		owner, member := w.owner().devices[0], w.group.current().members[1].devices[0]
		member.connect(w.home)
		require.True(t, member.catchUp())
		w.must("send a letter", owner.send(member.person))
		settle()
		member.disconnect()
		run(w, owner, member)
		settle()
		w.checkWarnings()
	})
}

func TestChangeWhileAMemberIsAway(t *testing.T) {
	runCase(t, publicSeed, func(w *world, owner, member *device) {
		w.pause(100 * day)
		owner.connect(w.home)
		owner.remove(w.group.current().members[2])
		owner.useChat(owner.writePost)
		require.True(w.t, member.catchUp())
	})
}

func TestJobPostsAfterAYear(t *testing.T) {
	runCase(t, publicSeed, func(w *world, owner, _ *device) {
		w.pause(371 * day)
		w.home.tidyUp()
		job := &device{person: owner.person, name: "job", isSecondary: true}
		defer job.disconnect()
		require.True(w.t, job.useChat(job.writePost))
	})
}

func TestRejoinAfterMissingTheRemoval(t *testing.T) {
	runCase(t, publicSeed, func(w *world, owner, member *device) {
		owner.remove(member.person)
		settle()
		w.pause(8 * day)
		owner.connect(w.home)
		w.invite(owner, member.person, schedule{lifetime: day})
		require.True(w.t, member.catchUp())
		settle()
		requests, err := member.client.PendingJoins(w.ctx())
		require.NoError(w.t, err)
		require.Empty(w.t, requests)
	})
}

func TestRequestForAForgottenLink(t *testing.T) {
	runCase(t, privateSeed, func(w *world, owner, _ *device) {
		w.invite(owner, w.people[headcount-1], schedule{lifetime: day, untilAnswer: 40 * day})
		require.Len(w.t, owner.handle().Members(), 2)
	})
}

func TestRecoveryAtAPrivateRelayAfterYears(t *testing.T) {
	runCase(t, privateSeed, func(w *world, owner, _ *device) {
		w.must("name the group", owner.handle().SetAlias(w.ctx(), "family"))
		w.pause(3 * year)
		w.home.tidyUp()
		time.Sleep(time.Hour)
		recovered := owner.addDevice()
		recovered.connect(w.home)
		groups, err := recovered.client.AcceptedGroups(w.ctx())
		require.NoError(w.t, err)
		require.Len(w.t, groups, 1)
		require.Equal(w.t, "family", groups[0].Alias)
	})
}

func TestLeaveAfterAnUnacknowledgedAddition(t *testing.T) {
	runCase(t, publicSeed, func(w *world, owner, member *device) {
		w.must("add a member again", owner.handle().Add(w.ctx(), member.key())) // as a second request to join does
		owner.remove(w.group.current().members[2])
		settle()
		w.pause(8 * day)
		require.True(w.t, member.catchUp())
		w.must("leave", member.handle().Leave(w.ctx()))
		owner.connect(w.home)
		settle()
		require.Empty(w.t, owner.handle().Members())
	})
}
