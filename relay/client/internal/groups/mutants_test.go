package groups

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var mutate = flag.Bool("mutants", false, "check that the simulator notices when the code of a rule is taken out")

// Each mutant takes out a piece of the code that keeps a rule of spec groups.md.
var mutants = []struct{ name, file, old, new string }{
	{"1 removals are forgotten", "ledger.go", "if epoch <= l.removedAt(k) {", "if true {"},
	{"1 a member writes although a removed key is listed", "state.go", "len(conflicts) > 0 {", "false {"},
	{"1 the owner mails a key that is ahead of the roster", "mail.go", "case !s.Has(to) && (s.Ledger.removedAt(to) > 0 || !s.IsHosted()):", "case !s.Has(to) && s.Roster != nil && s.Roster.Has(to):\n\t\treturn []Letter{{Kind: KeyLetter, Peer: to, Key: s.Latest()}}, true\n\tcase !s.Has(to):"},
	{"1 a member writes under an epoch before the removal", "state.go", "if s.floor() > s.Roster.Epoch && (", "if false && ("},
	{"1 admins ignore evidence", "letters.go", "case l.Kind == Evidence && l.Roster.Has(l.Peer):", "case false:"},
	{"2 the owner does not overrule", "change.go", "overrules := j.call.attempts >= patientAttempts &&", "overrules := false &&"},
	{"2 the owner has no higher limit for epochs", "draft.go", "lead = roster.OwnerEpochLead", "lead += 0"},
	{"2 the owner waits for a key that an admin withholds", "keywait.go", "return m.sync.withheld &&", "return false &&"},
	{"2 overtaken additions are not repeated", "draft.go", "if s.IsAdmin(a.By) && len", "if false && len"},
	{"3 publications do not wait", "machine.go", "(!m.sync.checked ||", "(false ||"},
	{"3 publications do not wait after a notice", "machine.go", "|| m.sync.isStale())", ")"},
	{"3 a removed key is admitted", "state.go", "&& key == s.Latest() && s.Err() == nil", ""},
	{"3 a former admin's signal counts", "letters.go", "(l.Peer == m.Owner || !s.IsHosted()):", "true:"},
	{"3 a key block replaces the log keys", "state.go", "s.LogKeys = s.LogKeys.With(logKeys)", "s.LogKeys = logKeys"},
	{"4 the relay's list is ignored", "machine.go", "m.listed(e)", "_ = e"},
	{"4 notices are ignored", "machine.go", "m.noticed(e)", "_ = e"},
	{"4 secondary sessions ignore notices", "notice.go", "if !s.IsJoined() && (m.job", "if m.Secondary || !s.IsJoined() && (m.job"},
	{"4 a removed session ignores its notice", "notice.go", "c.isDropped = e.Removed", "c.isDropped = false"},
	{"4 an overflow of notices is ignored", "notice.go", "case e == Noticed{} && s.IsJoined() && !s.IsHosted():", "case e == Noticed{}:"},
	{"4 invitations are not repeated", "remind.go", "isInviting := !s.IsHosted() &&", "isInviting := false &&"},
	{"5 nobody supplies a lost key", "remind.go", "m.signal(k, NeedKeySignal)", "_ = k"},
	{"5 earlier log keys are not fetched", "state.go", "s.LacksLogKeys = r.IsHosted() &&", "s.LacksLogKeys = false &&"},
	{"6 leaving outweighs a later addition", "change.go", "c.again || slices.Contains(s.Invited, Invitation{peer, true})", "false"},
	{"6 a change does without the key", "change.go", "case m.wouldLoseLogs() &&", "case false &&"},
	{"6 a repair does without the key", "change.go", "if m.wouldLoseLogs() &&", "if false &&"},
	{"6 the relay is not asked who has left", "change.go", "slices.Contains(m.sync.left, k) ||", ""},
	{"6 leaving overtakes a fetch", "leave.go", "m.mail.leftDuring = m.job", ""},
	{"6 an admin who has left is added in the same epoch", "change.go", " || !m.owns() && k != m.Self && slices.Contains(m.State.Admins(), k)", ""},
	{"6 the local clock decides the epoch", "draft.go", "min(env.Now, env.RelayNow)", "env.Now"},
	{"6 the owner overrules its other device", "change.go", ", Basis: base.Admins.Serial}", "}"},
	{"4 a device does not follow another into the group", "membership.go", "case s.IsJoined() || !merged.IsActive() || m.Secondary:", "case true:"},
	{"4 a device does not follow another out of the group", "membership.go", "case s.IsJoined() && !merged.IsActive():", "case s.IsJoined() && !merged.IsActive() && m.owns():"},
	{"5 a key block is not sealed again", "change.go", "return change{}, s.IsHosted() && s.Roster.ID == c.roster", "return change{}, false && s.Roster.ID == c.roster"},
	{"7 a new device announces the roster", "mail.go", "return before.Roster != nil && (r.Signer != m.Self || r.Serial == before.SignedSerial)", "return true"},
	{"7 adding a member signs a roster", "change.go", "c.op == Add && m.changesNothing(c, ch)", "false"},
	{"7 members fetch whole blocks", "compare.go", "len(s.Members) <= smallGroup", "true"},
	{"8 a change fails if its connection ends during a lookup", "change.go", "case e.Err == ErrDisconnected:", "case false:"},
	{"8 an answer that a letter has overtaken counts", "compare.go", "if wasOvertaken && m.State", "if false && wasOvertaken && m.State"},
}

func TestMutants(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			source, err := os.ReadFile(m.file)
			require.NoError(t, err)
			require.Equal(t, 1, strings.Count(string(source), m.old), "the mutant no longer fits the source")
			if !*mutate {
				return
			}
			mutated, overlay := filepath.Join(t.TempDir(), m.file), filepath.Join(t.TempDir(), "overlay.json")
			replace, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: mutated}})
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(mutated, []byte(strings.Replace(string(source), m.old, m.new, 1)), 0o600))
			require.NoError(t, os.WriteFile(overlay, replace, 0o600))
			out, _ := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "-run", "TestSimulation", ".", "-simulations", "20000").CombinedOutput()
			_, violation, found := strings.Cut(string(out), ": rule ")
			require.True(t, found, "the simulator has not noticed: %s", out)
			t.Logf("rule %s", violation[:strings.IndexByte(violation, '\n')])
		})
	}
}
