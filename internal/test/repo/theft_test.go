//go:build unix && long

package repo

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// A theft is a household in which the commands of docs/theft.md are run.
type theft struct {
	*household
	blocks map[string]string

	phone, gran, kid *user // the phone has invited the others to the group family
	firstLink        string

	stolen      *user
	strangers   []*user
	honestFile  string
	stolenFiles []string
}

func TestTheftGuide(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the guide is for Linux")
	}
	t.Parallel()
	programDir := t.TempDir()
	require.NoError(t, testenv.Build(root+"/cmd/sotto", programDir))
	names := []string{
		"ban guest", "remove guest", "invite guest", "replace token", "replace admin", "replace group",
		"look", "ban stranger", "remove stranger", "keep owner on paper",
	}
	found := codeBlock.FindAllStringSubmatch(pages(t)["docs/theft.md"], -1)
	require.Len(t, found, len(names))
	blocks := make(map[string]string)
	for i, name := range names {
		blocks[name] = found[i][3]
	}
	for name, procedure := range map[string]func(*theft){
		"guest": (*theft).ofAGuest, "admin": (*theft).ofAnAdmin, "owner": (*theft).ofAnOwner, "restore": (*theft).restore,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHousehold(t, programDir)
			procedure(&theft{household: h, blocks: blocks, phone: h.newUser(h.token()), gran: h.newUser(""), kid: h.newUser("")})
		})
	}
}

func (th *theft) ofAGuest() {
	th.phone.must("sotto group create family")
	th.inviteFamily()
	fresh := th.steal(th.kid)
	th.phone.admit(th.firstLink, th.newStranger("")) // the link was still on the device
	th.finishMischief()

	th.operator.must(th.blocks["ban guest"])
	th.phone.must(th.blocks["remove guest"])
	th.cleanUpRelay()
	th.cleanUpGroup(th.phone)
	assert.Contains(th, th.phone.must("sotto group invite family $NEW 2>&1"), "whoever cannot log in yet needs a link")
	fresh.mustFail("sotto group list")
	th.phone.admit(th.phone.must(th.blocks["invite guest"]), fresh)
	fresh.subscribe("family")
	th.checkOutcome("family", th.phone, th.gran, fresh)
	assert.Contains(th, fresh.must("sotto read family --last 50"), "before the theft")
}

func (th *theft) ofAnAdmin() {
	computer := th.newUser(th.token())
	th.variables["PHONE"] = th.phone.key
	computer.stdin = th.find(`[^\n]+$`, computer.must(th.blocks["keep owner on paper"]))
	th.phone.accept()
	th.inviteFamily()
	fresh := th.steal(th.phone)
	th.misuseToken()
	th.stolen.must("sotto group remove family", th.kid.key)

	th.replaceToken()
	computer.token = th.token()
	fresh.token = th.token()
	computer.must(th.blocks["replace admin"])
	fresh.accept()
	th.cleanUpRelay()
	th.cleanUpGroup(fresh)
	fresh.must("sotto group invite family", th.kid.key)
	fresh.subscribe("family")
	th.checkOutcome("family", fresh, th.gran, th.kid)
	assert.Contains(th, fresh.must("sotto read family --last 50"), "before the theft")
}

func (th *theft) ofAnOwner() {
	th.phone.must("sotto group create family")
	th.inviteFamily()
	fresh := th.steal(th.phone)
	th.misuseToken()

	th.replaceToken()
	th.cleanUpRelay()
	fresh.token = th.token()
	fresh.admit(th.find(`http\S+`, fresh.must(th.blocks["replace group"])), th.gran, th.kid)
	assert.Contains(th, th.gran.must("sotto read family --last 50; sotto group leave family"), "before the theft")
	for _, u := range []*user{fresh, th.gran, th.kid} {
		u.subscribe("home")
	}
	th.checkOutcome("home", fresh, th.gran, th.kid)
}

// restore follows the advice for guests in docs/reference/deployment.md, "After a restore".
func (th *theft) restore() {
	th.phone.must("sotto group create family")
	th.phone.admit(th.phone.must("sotto group invite family"), th.gran)
	th.operator.must("sotto admin backup backup; sotto admin guests remove", th.gran.key)
	th.phone.admit(th.phone.must("sotto group invite family"), th.kid)
	th.stop()
	th.start(th.operator.home + "/backup")

	assert.Contains(th, th.operator.must("sotto admin guests list"), th.gran.key)
	assert.Contains(th, th.kid.mustFail("sotto post family -m hello"), "ask for a new link")
	th.phone.admit(th.phone.must("sotto group invite family"), th.kid)
	th.kid.must("sotto post family -m 'back again'")
	assert.Contains(th, th.phone.must("sotto read family --last 5"), "back again")
}

func (th *theft) inviteFamily() {
	th.firstLink = th.phone.must("sotto group invite family --uses 10")
	th.phone.admit(th.firstLink, th.gran, th.kid)
	th.gran.must("sotto post family -m 'before the theft'")
	for _, u := range []*user{th.phone, th.gran, th.kid} {
		u.subscribe("family")
	}
}

func (u *user) shareFile() string {
	return u.h.find(`http\S+`, u.must("echo content > photo; sotto share --link photo"))
}

// steal gives a device to the thief, and returns its owner's new identity.
func (th *theft) steal(victim *user) *user {
	th.honestFile = victim.shareFile()
	when := time.Now().Truncate(time.Second).Add(time.Second) // the relay notes whole seconds
	time.Sleep(time.Until(when))
	fresh := th.newUser("")
	th.stolen = victim
	th.variables["OLD"] = victim.key
	th.variables["NEW"] = fresh.key
	th.variables["WHEN"] = when.Format(time.RFC3339)
	return fresh
}

func (th *theft) newStranger(token string) *user {
	u := th.newUser(token)
	th.strangers = append(th.strangers, u)
	return u
}

// misuseToken brings in a guest of the stolen key, a new key with its token, and a guest of that.
func (th *theft) misuseToken() {
	th.stolen.admit(th.stolen.must("sotto group invite family --uses 10"), th.newStranger(""))
	second, third := th.newStranger(th.token()), th.newStranger("")
	th.stolen.must("sotto group invite family", second.key)
	second.accept()
	second.admit(th.find(`http\S+`, second.must("sotto group create den; sotto group invite den")), third)
	th.stolen.admit(th.firstLink, third)
	th.finishMischief()
}

func (th *theft) finishMischief() {
	for _, u := range th.thieves() {
		th.stolenFiles = append(th.stolenFiles, u.shareFile())
	}
	for _, u := range th.strangers {
		u.subscribe("family")
	}
	assert.Contains(th, th.strangers[0].must("sotto read family"), "before the theft")
}

func (th *theft) thieves() []*user { return append([]*user{th.stolen}, th.strangers...) }

// replaceToken runs the operator's block, while the guests try what comes to their minds.
func (th *theft) replaceToken() {
	assert.Contains(th, th.operator.must("sotto admin ban token:- < /etc/sotto/tokens 2>&1"), "now locked out too: 4")
	before, after, found := strings.Cut(th.blocks["replace token"], "systemctl restart sotto\n")
	require.True(th, found)
	th.operator.must(before)
	th.stop()
	th.start(th.dir + "/data")

	th.gran.mustFail("sotto post family -m anybody?")
	th.gran.mustFail("sotto group join", th.firstLink)
	absent := th.newUser(th.token())
	link := th.find(`http\S+`, absent.must("sotto group create other; sotto group invite other"))
	assert.Contains(th, th.kid.must("sotto group join", link), "waiting")

	assert.Equal(th, "ended guests moved: 2", th.operator.must(after))
	for _, u := range th.thieves() {
		u.mustFail("sotto pub news hello")
	}
}

// cleanUpRelay knows of the strangers only what the operator sees.
func (th *theft) cleanUpRelay() {
	known := []string{th.phone.key, th.gran.key, th.kid.key}
	for _, key := range regexp.MustCompile(`[0-9a-f]{64}`).FindAllString(th.operator.must(th.blocks["look"]), -1) {
		if !slices.Contains(known, key) {
			th.variables["STRANGER"] = key
			th.operator.must(th.blocks["ban stranger"])
		}
	}
}

func (th *theft) cleanUpGroup(admin *user) {
	for _, u := range th.strangers {
		th.variables["STRANGER"] = u.key
		admin.must(th.blocks["remove stranger"])
	}
}

func (th *theft) checkOutcome(group string, family ...*user) {
	before := th.pushCounts()
	awaitPush := func(u *user) {
		th.await(u.key+" has a push", func() bool { return th.pushCounts()[u.key] > before[u.key] })
	}
	for i, u := range family {
		u.must("sotto post", group, "-m from-"+u.key)
		awaitPush(family[(i+1)%len(family)]) // before that one logs in
	}
	for _, reader := range family {
		chat := reader.must("sotto read", group, "--last 10")
		for _, author := range family {
			assert.Contains(th, chat, "from-"+author.key)
		}
	}
	members := family[0].must("sotto group members --json", group)
	for _, u := range th.thieves() {
		assert.NotContains(th, members, u.key)
		assert.Contains(th, u.mustFail("sotto read family"), "the relay")
		assert.Equal(th, before[u.key], th.pushCounts()[u.key])
	}
	visitor := th.newUser(th.stolen.token)
	visitor.mustFail("sotto group join", th.firstLink)
	visitor.token = ""
	for _, link := range th.stolenFiles {
		assert.Contains(th, visitor.mustFail("sotto get --yes", link), "erased")
	}
	visitor.must("sotto get --yes", th.honestFile)
	assert.Equal(th, "devices silenced until their next login: 1", family[0].must("sotto device silence"))
}
