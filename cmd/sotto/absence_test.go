//go:build long || medium

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

const day = 24 * time.Hour

var keepsLetters = relay.DialectLimits{InboxTTL: 100 * 365 * day}

// newDevice returns a device on the same link, which has no identity file yet.
func (u *user) newDevice() *user {
	return &user{t: u.t, identity: filepath.Join(u.t.TempDir(), "identity"), address: u.address, dir: u.dir, dial: u.dial}
}

// recoveryKey returns the user's recovery key. Unlike the command that prints it, it leaves the identity unshared.
func (u *user) recoveryKey() string {
	id, err := crypto.LoadIdentity(u.identity)
	require.NoError(u.t, err)
	key, err := crypto.FormatRecoveryKey(id)
	require.NoError(u.t, err)
	return key
}

// restored returns a new device that has been given the user's recovery key, and the warnings of that.
func (u *user) restored() (*user, string) {
	device := u.newDevice()
	return device, device.start(u.recoveryKey(), "device", "restore").exits(0).errOut
}

// makeTeam makes a group called team, and returns its OWNER/ID.
func (u *user) makeTeam(members ...*user) string {
	team := u.succeeds("group", "create", "team", "--json").field(u.t, "group")
	for _, m := range members {
		m.succeeds("recv", "--state")
		u.succeeds("group", "invite", "team", m.address)
		m.succeeds("group", "join", team)
	}
	return team
}

func TestChangeAGroupWhileAMemberIsAway(t *testing.T) {
	for _, name := range []string{"expired card", "new device", "full inbox"} {
		t.Run(name, func(t *testing.T) {
			simulateWith(t, relay.DialectLimits{InboxPerSender: 8}, func(t *testing.T, ann, bob *user) {
				eve := bob.newDevice()
				eve.identity, eve.address = person(t)
				ann.makeTeam(bob, eve)
				if name == "full inbox" {
					for range 8 {
						ann.start("", "send", bob.address, "-m", "hi").wait()
					}
					ann.fails("send", bob.address, "-m", "hi")
				} else {
					bob.relay.skip(91 * day)
				}
				if name == "new device" {
					ann, _ = ann.restored()
				}
				ann.succeeds("group", "list")
				assert.Empty(t, ann.succeeds("group", "promote", "team", eve.address).errOut)
				assert.Empty(t, ann.succeeds("group", "demote", "team", eve.address).errOut)
				removed := ann.succeeds("group", "remove", "team", eve.address)
				assert.Equal(t, "sotto: all earlier invitation links of team have ended\n", removed.errOut)
				bob.relay.skip(2 * day)
				assert.Empty(t, ann.succeeds("post", "team", "-m", "later").errOut)
				assert.Contains(t, bob.succeeds("read", "team").out, "later")
				eve.fails("read", "team")
			})
		})
	}
}

func TestSendToAnExpiredCard(t *testing.T) {
	for _, form := range []string{"address", "pairing string", "contact", "file in parts"} {
		t.Run(form, func(t *testing.T) {
			simulateWith(t, keepsLetters, func(t *testing.T, ann, bob *user) {
				bob.succeeds("recv", "--state")
				pairing := strings.TrimSpace(bob.succeeds("id", "--pairing", "--relay", account.DefaultRelay).out)
				send, want := []string{"send", pairing, "-m", "hello"}, "hello"
				switch form {
				case "address":
					send[1] = bob.address
					ann.succeeds("send", "--state", bob.address, "-m", "before")
				case "contact":
					send[1] = "bob"
					ann.succeeds("contact", "add", "bob", pairing)
				case "file in parts":
					file, _ := large(t, 2<<20)
					send, want = []string{"send", pairing, file}, filepath.Base(file)
				}
				bob.relay.skip(91 * day)
				refusal := ann.fails(send...).errOut
				assert.Regexp(t, "nothing was sent: .* been away .* --forget-card.* costs forward secrecy", refusal)
				assert.NotRegexp(t, "typos|weaken", refusal)
				assert.NotContains(t, ann.succeeds(append(send, "--forget-card")...).errOut, "typos")
				bob.relay.skip(100 * day)
				assert.Contains(t, bob.succeeds("recv").out, want)
			})
		})
	}
}

func TestJoinNamesTheMakersDeadline(t *testing.T) {
	for _, inboxTTL := range []time.Duration{day, 7 * day, keepsLetters.InboxTTL} {
		for _, late := range []time.Duration{-time.Minute, 2 * time.Minute} {
			t.Run(inboxTTL.String()+","+late.String(), func(t *testing.T) {
				simulateWith(t, relay.DialectLimits{InboxTTL: inboxTTL}, func(t *testing.T, ann, bob *user) {
					ann.makeTeam()
					link := strings.TrimSpace(ann.succeeds("group", "invite", "team").out)
					bob.relay.skip(6*day + time.Hour)
					bob.relay.skip(time.Until(deadlineIn(t, bob.succeeds("group", "join", link).errOut)) + late)
					ann.succeeds("post", "team", "-m", "welcome")
					if late < 0 {
						bob.relay.skip(50 * day)
						assert.Contains(t, bob.succeeds("read", "team").out, "welcome")
						return
					}
					const advice = "you asked in time.* ask for a new link"
					for range 2 { // before and after the maker has refused a repeat
						assert.Regexp(t, advice, bob.succeeds("group", "list").out)
						assert.Regexp(t, advice, bob.fails("read", "team").errOut)
						assert.Regexp(t, advice, bob.fails("group", "join", link).errOut)
						assert.NotContains(t, ann.succeeds("group", "members", "team").out, bob.address[:8])
					}
					bob.succeeds("group", "join", strings.TrimSpace(ann.succeeds("group", "invite", "team").out))
					ann.succeeds("group", "list")
					assert.Contains(t, bob.succeeds("read", "team").out, "welcome")
				})
			})
		}
	}
}

func deadlineIn(t *testing.T, warnings string) time.Time {
	match := regexp.MustCompile(`must come online by (\S+ \S+)`).FindStringSubmatch(warnings)
	require.NotNil(t, match, warnings)
	deadline, err := time.ParseInLocation("2006-01-02 15:04", match[1], time.Local)
	require.NoError(t, err)
	return deadline
}

func TestCopiedHomeFolder(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv", "--state")
		laptop := bob.newDevice()
		require.NoError(t, os.CopyFS(filepath.Dir(laptop.identity), os.DirFS(filepath.Dir(bob.identity))))
		require.NoError(t, os.Chmod(laptop.identity, 0o600))
		bob.relay.skip(50 * day)
		bob.succeeds("recv")
		ann.succeeds("send", "--state", bob.address, "-m", "waiting")
		assert.Contains(t, laptop.warningsOfRecv(), "On both devices, run sotto device shared on")
		laptop.succeeds("device", "shared", "on")
		shareAndReceive(t, ann, bob, laptop)
	})
}

func TestRestoreWhileALetterWaits(t *testing.T) {
	simulateWith(t, keepsLetters, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv", "--state")
		ann.succeeds("send", "--state", bob.address, "-m", "waiting")
		bob.relay.skip(200 * day)
		laptop, warnings := bob.restored()
		assert.Contains(t, warnings, "go to that device and run sotto device shared on")
		assert.Contains(t, laptop.warningsOfRecv(), "On that device, run sotto device shared on")
		shareAndReceive(t, ann, bob, laptop)
	})
}

func (u *user) warningsOfRecv() string {
	recv := u.start("", "recv")
	recv.wait()
	return recv.errOut.String()
}

// shareAndReceive follows the advice on the device that has the key of a waiting letter.
func shareAndReceive(t *testing.T, sender, first, second *user) {
	first.succeeds("device", "shared", "on")
	first.throttle(0)
	first.succeeds("id", "--pairing", "--relay", account.DefaultRelay) // publishing a card must not erase that key
	assert.Contains(t, first.succeeds("recv").out, "waiting")
	for _, device := range []*user{second, first, second, first} {
		sender.succeeds("send", device.address, "-m", "new")
		assert.Contains(t, device.succeeds("recv").out, "new")
		sender.relay.skip(30 * day)
	}
}

func TestNewDeviceIgnoresAGroupsLettersToTheOldOne(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.makeTeam(bob)
		ann.succeeds("group", "promote", "team", bob.address)
		ann.succeeds("group", "demote", "team", bob.address) // which sends a new key
		laptop, _ := bob.restored()
		assert.NotContains(t, laptop.succeeds("recv").errOut, "cannot be read")
		assert.Empty(t, ann.succeeds("post", "team", "-m", "later").errOut)
		assert.Contains(t, bob.succeeds("read", "team").out, "later")
	})
}

func TestRestoredRelayHasAnOlderCard(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.makeTeam(bob)
		id, err := crypto.LoadIdentity(bob.identity)
		require.NoError(t, err)
		key := id.Public()
		older, _, err := bob.relay.state.Get(t.Context(), brepstore.CardsBucket, string(key[:]))
		require.NoError(t, err)
		bob.relay.skip(50 * day)
		bob.succeeds("recv")
		ann.succeeds("send", bob.address, "-m", "before")
		require.NoError(t, bob.relay.state.Put(t.Context(), brepstore.CardsBucket, string(key[:]), older))
		for _, change := range []string{"promote", "demote", "promote"} {
			assert.Empty(t, ann.succeeds("group", change, "team", bob.address).errOut)
		}
		assert.NotContains(t, withoutRandomWords(ann.succeeds("send", bob.address, "-m", "after").errOut), "card")

		forged := slices.Clone(older)
		forged[len(forged)-1]++
		require.NoError(t, bob.relay.state.Put(t.Context(), brepstore.CardsBucket, string(key[:]), forged))
		assert.Contains(t, ann.fails("send", bob.address, "-m", "never").errOut, "weaken the encryption")
		assert.Contains(t, ann.succeeds("group", "demote", "team", bob.address).errOut, "weaken the encryption")
		assert.Contains(t, bob.succeeds("recv").out, "after")
	})
}

func TestJobPostsToAnUnusedGroup(t *testing.T) {
	simulateExpiring(t, func(t *testing.T, ann, bob *user) {
		team := ann.makeTeam(bob)
		key, err := os.ReadFile(bob.identity)
		require.NoError(t, err)
		post := func(group string) *running {
			env := environment{"SOTTO_IDENTITY_KEY": string(key)}
			return startDialing(t.Context(), t, bob.dial, strings.NewReader(""), env, "post", group, "-m", "alert")
		}
		bob.relay.skip(370 * day)
		post("team").exits(0)
		bob.relay.skip(2 * 365 * day)
		for _, group := range []string{"team", team} {
			assert.Regexp(t, "may forget an unused group.* sotto group list", post(group).exits(cli.ExitFailed).errOut)
		}
		ann.succeeds("group", "list")
		post("team").exits(0)
		assert.Contains(t, ann.succeeds("read", "team").out, "alert")
	})
}

func TestRejoinAfterARemovalWhileAway(t *testing.T) {
	simulateExpiring(t, func(t *testing.T, ann, bob *user) {
		ann.makeTeam(bob)
		ann.succeeds("group", "remove", "team", bob.address)
		bob.relay.skip(10 * day)
		link := strings.TrimSpace(ann.succeeds("group", "invite", "team").out)
		assert.Equal(t, "team: waiting\n", bob.succeeds("group", "join", link).out)
		assert.Equal(t, "team: waiting\n", bob.succeeds("group", "list").out)
		ann.succeeds("post", "team", "-m", "welcome")
		assert.Contains(t, bob.succeeds("read", "team").out, "welcome")
	})
}

func TestMemberOfALargeGroupIsNoLongerListed(t *testing.T) {
	simulateExpiring(t, func(t *testing.T, ann, bob *user) {
		team := ann.makeTeam()
		for range 20 { // so many that a member gets only its own part of the key block
			_, address := person(t)
			ann.succeeds("group", "invite", "team", address)
		}
		bob.succeeds("recv", "--state")
		ann.succeeds("group", "invite", "team", bob.address)
		bob.succeeds("group", "join", team)
		const causes = "^sotto: the relay .* removed while .* forgotten .* connect first"
		failsSoon := func(want string, args ...string) {
			began := time.Now()
			env := environment{"SOTTO_IDENTITY": bob.identity}
			command := startDialing(t.Context(), t, bob.dial, strings.NewReader(""), env, args...) // without a deadline, like main
			assert.Regexp(t, want, command.exits(cli.ExitFailed).errOut)
			assert.Less(t, time.Since(began), 13*time.Second)
		}
		bob.relay.skip(500 * day)
		failsSoon(causes, "post", "team", "-m", "hello")
		failsSoon(causes, "read", "team", "--timeout", "5s")
		ann.succeeds("group", "list")
		bob.succeeds("post", "team", "-m", "hello")

		ann.succeeds("group", "remove", "team", bob.address)
		bob.relay.skip(10 * day)
		failsSoon("removed.* new invitation", "read", "team")
	})
}

func TestAMissingGroupMayHaveExpired(t *testing.T) {
	simulate(t, func(t *testing.T, ann, _ *user) {
		const advice = "may forget an unused group.* should connect first"
		assert.Regexp(t, advice, ann.succeeds("group", "list").errOut)
		env := environment{"SOTTO_IDENTITY_KEY": ann.succeeds("device", "recovery-key").out}
		job := startDialing(t.Context(), t, ann.dial, strings.NewReader(""), env, "post", "alerts", "-m", "alert")
		assert.Regexp(t, advice, job.exits(cli.ExitFailed).errOut)
	})
}

func TestRequestThatCanNoLongerBeAnswered(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.makeTeam()
		link := strings.TrimSpace(ann.succeeds("group", "invite", "team").out)
		bob.succeeds("group", "join", link)
		bob.relay.skip(13 * day)
		assert.Contains(t, bob.succeeds("group", "list").out, "waiting")
		bob.relay.skip(2 * day)
		assert.Regexp(t, "refused.* ask for a new link\n", bob.succeeds("group", "list").out)
	})
}

func TestAdmittedNewcomerReturnsAfterTheMakersDeadline(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		ann.makeTeam()
		bob.succeeds("group", "join", strings.TrimSpace(ann.succeeds("group", "invite", "team").out))
		ann.succeeds("group", "list")
		bob.relay.skip(20 * day)
		assert.Equal(t, "team: member\n", bob.succeeds("group", "list").out)
	})
}

func TestUnknownApplicantIsToldToAskForALink(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--tokens", fileWith(t, sponsorToken), "--guests", "--data", filepath.Join(t.TempDir(), "data"))
	assert.Contains(t, newMember(t, "").exits(cli.ExitFailed, "group list --relay", r.url).errOut, "ask for a new link")
}

func TestClockWarningCountsDays(t *testing.T) {
	assert.Regexp(t, "365 days behind .* relay's operator", (&client.ClockError{Ahead: time.Hour - 365*day}).Error())
	assert.ErrorContains(t, &client.ClockError{Ahead: time.Hour}, "1h0m0s ahead of")
}

func TestFollowCountsUnreadableMail(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.succeeds("recv", "--state")
		for range 3 {
			ann.succeeds("send", bob.address, "-m", "x")
		}
		diskless, _ := bob.restored()
		follow := diskless.start("", "recv", "--follow")
		time.Sleep(time.Minute)
		assert.Equal(t, 1, strings.Count(follow.errOut.String(), "wait at the relay: 3; sotto recv --discard"), follow.errOut.String())
		ann.succeeds("send", bob.address, "-m", "readable", "--until", "read")
		assert.Zero(t, follow.end())
		assert.Equal(t, 3, strings.Count(bob.succeeds("recv").out, ": x\n"), "nothing was deleted")
	})
}
