//go:build long || medium

package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestMoveGroup(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	laptop := ann.otherMachine()
	laptop.runs("post team -m before")
	phone, job := bob.otherMachine(), bob.job()
	live := phone.start("read", "team", "--follow")
	live.wants(&live.out, "before")
	former, url := ann.env["SOTTO_RELAY"], runRelay(t).url
	assert.Contains(t, bob.exits(cli.ExitFailed, "group move team", url).errOut, "its owner must")
	assert.Equal(t, "team: moved\n", ann.runs("group move team --token not-for-the-former-relay", url).out)

	ann.runs("post team -m after")
	assert.Contains(t, laptop.pipes("laptop\n", 0, "post team").errOut, "has moved to "+url)
	assert.Empty(t, laptop.runs("post team -m again").errOut, "the new relay is remembered")
	job.runs("post team -m job")
	assert.Contains(t, job.exits(cli.ExitFailed, "post team -m lost --relay", former).errOut, "--relay "+url)
	want := []string{"before", "This group has moved to the relay " + url, "(gap)", "after", "laptop", "again", "job"}
	assert.Equal(t, want, bob.newPosts())
	assert.Equal(t, url, bob.runs("group list --json").field(t, "relay"))
	live.wants(&live.out, ": job\n")

	ann.runs("group move team", former)
	laptop.runs("post team -m back")
	job.runs("post team -m home")
	assert.Equal(t, []string{"back", "home"}, postsIn(t, ann.runs("read team --last 2 --json").out))
}

func TestMoveLosesNoAlert(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	in, w := io.Pipe()
	defer w.Close()
	tail := startWith(t, in, bob.job().env, "post", "team", "--json")
	fmt.Fprint(w, "handled\nunread\n")
	tail.wants(&tail.out, `(?s)stored.*stored`)
	position := bob.reads("--after", "")[0].Resume

	url := runRelay(t).url
	ann.runs("group move team", url)
	tail.wants(&tail.errOut, "has moved")
	fmt.Fprint(w, "later\n")
	w.Close()
	tail.exits(0)
	bob.runs("post team -m reply")

	want := []string{"handled", "unread", "This group has moved to the relay " + url, "(gap)", "later", "reply"}
	for _, bot := range []*member{bob, bob.job()} {
		assert.Equal(t, want[1:], postsIn(t, bot.runs("read team --json --after", position).out))
		assert.Empty(t, bot.reads("--after", bot.reads("--last", "1")[0].Resume))
	}
	assert.Equal(t, want, ann.newPosts(), "the owner's own")
	assert.Empty(t, ann.newPosts())
}

func TestFormerRelayShowsARemovedMemberAsSuch(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	atFormer := logOf(bob, team, "chat")
	require.NoError(t, atFormer.Append(t.Context(), []byte("still here")))
	ann.runs("group move team", runRelay(t).url)
	ann.runs("group remove team", bob.address)
	require.ErrorIs(t, atFormer.Append(t.Context(), []byte("unread")), client.ErrGroupElsewhere)
	assert.Contains(t, ann.runs("read team").out, "[former member]: still here")
}

func TestPostFindsAForwardOnASlowLink(t *testing.T) {
	simulate(t, func(t *testing.T, ann, _ *user) {
		group := ann.succeeds("group", "create", "team", "--json").field(t, "group")
		id, err := crypto.LoadIdentity(ann.identity)
		require.NoError(t, err)
		c, err := client.New(t.Context(), &client.Config{Identity: id, Dial: ann.dial, Relay: &ann.relayKey})
		require.NoError(t, err)
		owner, groupID, err := client.ParseGroupName(group)
		require.NoError(t, err)
		log, err := history.Open(t.Context(), c.Group(owner, groupID), "forward", nil)
		require.NoError(t, err)
		item := `{"version":1,"relay":"wss://new.example","relay_key":"` + ann.address + `"}`
		require.NoError(t, log.Append(t.Context(), []byte(item)))
		require.NoError(t, log.Append(t.Context(), make([]byte, 100_000)))
		require.NoError(t, c.Close())

		slow := relaytest.Faults{Delay: 1500 * time.Millisecond}
		ann.net.Set(slow, slow)
		assert.Contains(t, ann.fails("post", "team", "-m", "lost", "--relay", account.DefaultRelay).errOut, "has moved to")
	})
}

// A meteredConn counts the bytes that are read.
type meteredConn struct {
	transport.Conn
	read *atomic.Int64
}

func (c meteredConn) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	c.read.Add(int64(len(message)))
	return kind, message, err
}

func TestRunningPostSkipsJunkAmongForwards(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		owner, groupID, err := client.ParseGroupName(ann.makeTeam(bob))
		require.NoError(t, err)
		id, err := crypto.LoadIdentity(ann.identity)
		require.NoError(t, err)
		c, err := client.New(t.Context(), &client.Config{Identity: id, Dial: ann.dial, Relay: &ann.relayKey})
		require.NoError(t, err)
		defer c.Close()
		log, err := history.Open(t.Context(), c.Group(owner, groupID), "forward", nil)
		require.NoError(t, err)

		var read atomic.Int64
		dial := func(ctx context.Context) (transport.Conn, error) {
			conn, err := bob.dial(ctx)
			return meteredConn{conn, &read}, err
		}
		in, w := io.Pipe()
		defer w.Close()
		env := environment{"SOTTO_IDENTITY": bob.identity}
		tail := startDialing(t.Context(), t, dial, in, env, "post", "team", "--json", "--relay", account.DefaultRelay)
		fmt.Fprintln(w, "first")
		tail.wants(&tail.out, "stored")
		for range 40 {
			time.Sleep(time.Second)
			require.NoError(t, log.Append(t.Context(), make([]byte, 100_000)))
		}
		assert.Less(t, read.Load(), int64(1<<20))
		item := `{"version":1,"relay":"wss://new.example","relay_key":"` + ann.address + `"}`
		require.NoError(t, log.Append(t.Context(), []byte(item)))
		tail.wants(&tail.errOut, "has moved to")
	})
}

func TestMoveFailsIfTheFormerRelayRefusesIt(t *testing.T) {
	t.Parallel()
	home(t)
	var refuses atomic.Bool
	srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	srv.Policy = relay.Policy{Publish: func(_ context.Context, i relay.SendInfo) error {
		id := logs.ID([]byte(i.To.Name))
		if refuses.Load() && id == id.Group().Roster() {
			return &relay.Refusal{Code: relay.CodeDenied, Reason: "not now"}
		}
		return nil
	}}
	web := httptest.NewServer(ws.Handler(srv.Speak(brep.Dialect{Identity: testenv.Identity(t), Logs: true}), nil))
	defer web.Close()
	defer srv.Close()
	ann := newMember(t, "ws://"+web.Listener.Addr().String())
	ann.runs("group create team")
	refuses.Store(true)
	failed := ann.exits(cli.ExitFailed, "group move team", runRelay(t).url)
	assert.Empty(t, failed.out)
	refuses.Store(false)
	ann.follow(failed.errOut, `group move team \S+`)
	assert.Contains(t, ann.job().runs("post team -m alert").errOut, "has moved")
	assert.Equal(t, "alert", ann.reads("--last", "1")[0].Text)
}

func TestMoveBackBesideAListener(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	bob.start("recv", "--follow")
	ann.runs("group move team", runRelay(t).url)
	bob.runs("read team")
	ann.runs("group move team", ann.env["SOTTO_RELAY"])
	ann.runs("send -m ping --until read", bob.address) // by now the listener knows of the move
	bob.runs("post team -m back")
	assert.Equal(t, "back", ann.reads("--last", "1")[0].Text)
}

func TestOnlyTheOwnerForwardsAGroup(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	elsewhere := runRelay(t)
	item := `{"version":1,"relay":"` + elsewhere.url + `","relay_key":"` + elsewhere.key + `"}`
	require.NoError(t, logOf(bob, team, "forward").Append(t.Context(), []byte(item)))
	assert.Empty(t, ann.runs("post team -m here").errOut)
	require.NoError(t, logOf(ann, team, "forward").Append(t.Context(), []byte(item)))
	assert.Contains(t, bob.exits(cli.ExitFailed, "post team -m there").errOut, "has moved to "+elsewhere.url)
}

func TestMoveGroupToARelayWithANewKey(t *testing.T) {
	t.Parallel()
	config := home(t)
	relay := runRelay(t)
	ann, bob := newMember(t, relay.url), newMember(t, relay.url)
	created := ann.runs("group create team --json")
	assert.Contains(t, created.errOut, "forgets the group")
	ann.runs("group invite team", bob.address)
	bob.runs("group join", created.field(t, "group"))
	delete(bob.env, "SOTTO_RELAY")
	relay.end()
	assert.Contains(t, ann.exits(cli.ExitFailed, "group members team").errOut, "sotto group move team URL")

	ready := filepath.Join(t.TempDir(), "ready")
	start(t, "serve", "--memory", "--listen", relay.url, "--ready", ready)
	awaitReady(t, ready)
	assert.Contains(t, ann.exits(cli.ExitFailed, "post team -m lost").errOut, "delete each line")
	require.NoError(t, os.Remove(filepath.Join(config, "known_relays")))
	ann.follow(ann.exits(cli.ExitFailed, "post team -m lost").errOut, `group move team \S+`)
	bob.follow(bob.exits(cli.ExitFailed, "post team -m lost").errOut, `group move GROUP \S+`)
	bob.runs("post team -m found")
	assert.Contains(t, ann.runs("read team").out, "found")
}

func TestMoveKeepsAnAdminsRemoval(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, team := teamOfTwo(t)
	eve := newMember(t, ann.env["SOTTO_RELAY"])
	ann.runs("group invite team", eve.address)
	ann.runs("group promote team", bob.address)
	bob.runs("group remove team", eve.address)
	url := runRelay(t).url
	assert.NotContains(t, ann.runs("group move team", url).errOut, eve.address[:8], "she is not listed even briefly")
	assert.NotContains(t, ann.runs("group members team").out, eve.address[:8])

	// The signed move does not depend on the forward.
	require.NoError(t, logOf(ann, team, "forward").Erase(t.Context()))
	assert.Equal(t, result{}, bob.job().runs("post team --quiet -m alert"))
	assert.Equal(t, "alert", ann.reads("--last", "1")[0].Text)
}

func TestLinesInFlightFollowAMove(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	in, w := io.Pipe()
	defer w.Close()
	tail := startWith(t, in, bob.job().env, "post", "team", "--json")
	fmt.Fprintln(w, 0)
	tail.wants(&tail.out, "stored")
	move := ann.start("group", "move", "team", runRelay(t).url)
	want := []string{"0"}
	for len(want) < 2000 && !strings.Contains(tail.errOut.String(), "has moved") {
		fmt.Fprintln(w, len(want))
		want = append(want, strconv.Itoa(len(want)))
		time.Sleep(200 * time.Microsecond)
	}
	w.Close()
	move.exits(0)
	tail.exits(0)
	assert.Equal(t, want, numbersIn(ann.newPosts()))
}

func TestReadAndDeleteAfterTwoMoves(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	bob.runs("read team")
	ann.runs("post team -m first")
	second := runRelay(t).url
	ann.runs("group move team", second)
	bob.runs("post team -m second")
	regret := ann.runs("post team --json", fileWith(t, "secret")).field(t, "id")
	ann.runs("group move team", runRelay(t).url)
	bob.runs("post team -m third")
	assert.Contains(t, ann.exits(cli.ExitFailed, "group delete team", regret).errOut, "former relay with --relay")
	assert.Equal(t, regret+": deleted, files erased: 1\n", ann.runs("group delete team --relay", second, regret).out)
	assert.Regexp(t, `(?s): first\n.*: second\n.*deleted.*: third\n$`, bob.runs("read team").out)
}

func TestMoveToAnotherAddressOfTheRelay(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	url := strings.Replace(ann.env["SOTTO_RELAY"], "127.0.0.1", "localhost", 1)
	moved := ann.runs("group move team", url)
	assert.Equal(t, "team: moved: only on this device\n", moved.out)
	assert.Empty(t, bob.runs("post team -m unchanged").errOut)
	bob.follow(moved.errOut, `group move \S+ \S+`)
	assert.Equal(t, url, bob.runs("group list --json").field(t, "relay"))
}

func TestOneRunCorrectsTheURLOfAMove(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	wrong := runRelay(t).url
	assert.NotContains(t, ann.runs("group move team", wrong).errOut, "guests")
	right := strings.Replace(wrong, "127.0.0.1", "localhost", 1)
	assert.Equal(t, "team: moved\n", ann.runs("group move team", right).out)
	bob.runs("post team -m hello")
	assert.Equal(t, right, bob.runs("group list --json").field(t, "relay"))
}

func TestMoveFromAPrivateRelayThatIsUnavailable(t *testing.T) {
	t.Parallel()
	home(t)
	tokens := fileWith(t, sponsorToken)
	former := runRelay(t, "--tokens", tokens).url
	ann, bob := newMember(t, former), newMember(t, former)
	ann.env["SOTTO_TOKEN"] = sponsorToken
	bob.env["SOTTO_TOKEN"] = sponsorToken
	team := ann.runs("group create team --json").field(t, "group")
	ann.runs("group invite team", bob.address)
	bob.runs("group join", team)

	url := runRelay(t, "--tokens", tokens).url
	delete(ann.env, "SOTTO_TOKEN")
	warnings := ann.runs("group move team --token", sponsorToken, url).errOut
	assert.Contains(t, warnings, "not recorded at the former relay")
	assert.Contains(t, warnings, bob.address[:8]+": member")

	ann.env["SOTTO_TOKEN"] = sponsorToken
	assert.Contains(t, ann.runs("group move team --token", sponsorToken, url).errOut, "now refuses posts")
	assert.Contains(t, bob.exits(cli.ExitFailed, "post team -m lost").errOut, "--relay "+url, "no token is taken along")
}

func TestEachMessageIsReadOnceAlongARoute(t *testing.T) {
	t.Parallel()
	for i, route := range []string{"ABA", "ABAC", "ABCA", "ABACA", "ABAB"} {
		t.Run(route, func(t *testing.T) {
			if i > 0 {
				testenv.Long(t)
			}
			t.Parallel()
			home(t)
			readAlong(t, route)
		})
	}
}

// readAlong moves a group from the relay A to those that the further letters of route stand for.
func readAlong(t *testing.T, route string) {
	ann, bob, _ := teamOfTwo(t)
	urls := map[rune]string{'A': ann.env["SOTTO_RELAY"], 'B': runRelay(t).url, 'C': runRelay(t).url}
	absent := bob.otherMachine()
	absent.runs("read team")
	var want, followed []string
	post := func(by *member) {
		want = append(want, strconv.Itoa(len(want)))
		by.runs("post team -m", want[len(want)-1])
	}
	for _, relay := range route[1:] {
		post(ann)
		ann.runs("group move team", urls[relay])
		post(bob)
		followed = append(followed, bob.newPosts()...)
	}
	assert.Equal(t, want, numbersIn(followed))
	assert.ElementsMatch(t, want, numbersIn(absent.newPosts()), "an absent reader")
	assert.Empty(t, absent.newPosts())
	assert.ElementsMatch(t, want, numbersIn(ann.newPosts()), "from the start")

	job := bob.job()
	for _, line := range job.reads("--after", "") {
		want = slices.DeleteFunc(want, func(text string) bool { return text == line.Text })
		rest := numbersIn(postsIn(t, job.runs("read team --json --after", line.Resume).out))
		assert.ElementsMatch(t, want, rest, "after %q", line.Text)
	}
	assert.Empty(t, want)
}

func TestMoveBackFromADeadRelayWarnsADeviceThatIsBehind(t *testing.T) {
	t.Parallel()
	home(t)
	ann, bob, _ := teamOfTwo(t)
	laptop := ann.otherMachine()
	laptop.runs("group list")
	other := runRelay(t)
	ann.runs("group move team", other.url)
	other.end()
	warnings := laptop.runs("group move team", ann.env["SOTTO_RELAY"]).errOut
	assert.Regexp(t, `(?s)removals .* may be lost.*`+bob.address[:8]+`: member`, warnings)
	bob.runs("post team -m back")
	read := bob.runs("read team")
	assert.Contains(t, read.out, ": back\n")
	assert.Contains(t, read.errOut, "to fetch them later")
}

func numbersIn(posts []string) []string {
	return slices.DeleteFunc(posts, func(text string) bool { return strings.Trim(text, "0123456789") != "" })
}

func TestGroupAtALinkedRelay(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	anns := runRelay(t, "--mesh", "open", "--mesh-private-addresses")
	bobs := runRelay(t, "--peer", anns.url+"#"+anns.key, "--mesh-private-addresses")
	ann, bob := newMember(t, anns.url), newMember(t, bobs.url)
	bob.runs("contact add ann", ann.address)
	recv := bob.start("recv", "--follow", "--state")
	ann.runs("group create team")
	invited := ann.runs("group invite team", bob.address)
	recv.wants(&recv.errOut, "has added you.*another relay")
	ann.runs("post team -m hello")
	assert.Contains(t, bob.runs("group list").errOut, "may be at another relay")
	for _, device := range []*member{bob, bob.otherMachine()} {
		assert.Contains(t, device.exits(cli.ExitFailed, "read team").errOut, "may be at another relay")
		device.follow(invited.errOut, `group join \S+ --relay \S+`)
		assert.Equal(t, []string{"hello"}, device.newPosts())
		assert.Equal(t, result{0, "team: member\n", ""}, device.runs("group list"))
		ann.runs("group members team") // which seals the key for all of bob's devices
	}
}
