package serve

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	repository = "../../../.."
	limitsPage = repository + "/docs/reference/limits.md"
)

var update = flag.Bool("update", false, "rewrite the defaults and meanings in docs/reference/limits.md")

// TestLimitsPage checks that the page has one row for each of the program's limits, with its default
// and meaning. The page decides the order and the groups: to add a limit, add a row with its name.
func TestLimitsPage(t *testing.T) {
	page, err := os.ReadFile(limitsPage)
	require.NoError(t, err)
	rows, defaults := make(map[string]string), defaultLimits()
	for _, l := range limitTable() {
		rows[l.name] = fmt.Sprintf("| `%s` | %s | %s |\n", l.name, spellOut(l, defaults), l.meaning)
	}
	const header = "| name | default | meaning |\n|---|--:|---|\n"
	var names []string
	tables := regexp.MustCompile(regexp.QuoteMeta(header) + `(\|.*\n)+`)
	want := tables.ReplaceAllStringFunc(string(page), func(old string) string {
		table := header
		for row := range strings.Lines(old[len(header):]) {
			name := strings.Trim(strings.Split(row, "|")[1], " `")
			names, table = append(names, name), table+rows[name]
		}
		return table
	})
	require.ElementsMatch(t, LimitNames(), names)
	if *update {
		require.NoError(t, os.WriteFile(limitsPage, []byte(want), 0o644))
		return
	}
	assert.Equal(t, want, string(page), "run this test with -update")
}

// spellOut returns a limit's value as the page shows it: 90 days, 64 MiB or 10,000.
func spellOut(l limit, of *Limits) string {
	value := l.value(of)
	unit := strings.TrimLeft(value, "0123456789")
	number := strings.TrimSuffix(value, unit)
	word, isTime := map[string]string{"s": "second", "m": "minute", "h": "hour", "d": "day"}[unit]
	switch {
	case number == "" || unit == "/s":
		return value
	case isTime && number == "1":
		return "1 " + word
	case isTime:
		return number + " " + word + "s"
	case l.isSize():
		return number + " " + cmp.Or(unit, "bytes")
	}
	for i := len(number) - 3; i > 0; i -= 3 {
		number = number[:i] + "," + number[i:]
	}
	return number + unit
}

// TestDefaultsCanBeCopied checks that --limit reads each default as the help and the page show it.
func TestDefaultsCanBeCopied(t *testing.T) {
	defaults := defaultLimits()
	for _, l := range limitTable() {
		for _, text := range []string{l.value(defaults), spellOut(l, defaults)} {
			if text == "none" || text == "auto" {
				continue
			}
			parsed := newLimits()
			assert.NoError(t, parsed.set(l.name, text))
			assert.Equal(t, l.at(defaults), l.at(parsed), "%s=%s", l.name, text)
		}
	}
}

func TestEveryLimitHasATest(t *testing.T) {
	limits := LimitNames()
	page, err := os.ReadFile(limitsPage)
	require.NoError(t, err)
	fixed := regexp.MustCompile(`\| what \| limit .*\n.*\n((?:\|.*\n)+)`).FindSubmatch(page)
	require.NotNil(t, fixed, "the table of fixed limits")
	for row := range strings.Lines(strings.ReplaceAll(string(fixed[1]), "`", "")) {
		limits = append(limits, strings.TrimSpace(strings.Split(row, "|")[1]))
	}
	assert.ElementsMatch(t, limits, slices.Collect(maps.Keys(limitTests)))
	for limit, tests := range limitTests {
		for test := range strings.SplitSeq(tests, " ") {
			assert.True(t, hasTest(t, path.Dir(test), path.Base(test)), "%s: there is no %s", limit, test)
		}
	}
}

func hasTest(t *testing.T, dir, name string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(repository, dir, "*_test.go"))
	require.NoError(t, err)
	for _, f := range files {
		text, err := os.ReadFile(f)
		require.NoError(t, err)
		if strings.Contains(string(text), "\nfunc "+name+"(t *testing.T)") {
			return true
		}
	}
	return false
}

// limitTests names the tests of each configurable or fixed limit, as PACKAGE/TEST.
var limitTests = map[string]string{
	"brep-payload-bytes":              "relay/dialect/brep/TestTooLarge",
	"brep-rate":                       "relay/dialect/brep/TestOverRate",
	"brep-burst":                      "relay/dialect/brep/TestOverRate",
	"brep-byte-rate":                  "relay/TestRate",
	"brep-byte-burst":                 "relay/TestRate",
	"brep-connections":                "relay/internal/admit/TestGateSource cmd/sotto/TestTurnedAway",
	"brep-connect-rate":               "relay/internal/admit/TestGateIsFair",
	"brep-inbox-messages":             "relay/TestQuota",
	"brep-inbox-bytes":                "relay/dialect/brep/TestReceipts",
	"brep-inbox-per-sender":           "relay/TestQuota",
	"brep-inbox-sender-bytes":         "cmd/sotto/internal/serve/TestSenderShare",
	"brep-inbox-ttl":                  "relay/TestExpiry",
	"brep-inbox-drop-oldest":          "relay/TestQuota",
	"brep-publication-rate":           "relay/dialect/brep/TestPublicationRate",
	"brep-publication-recipients":     "relay/dialect/brep/TestPublicationIsChargedByRecipients",
	"brep-publication-burst":          "relay/dialect/brep/TestPublicationRate",
	"brep-rooms":                      "relay/dialect/brep/TestRoomQuotas",
	"brep-room-members":               "relay/dialect/brep/TestRoomQuotas",
	"brep-subscriptions":              "relay/TestTopicLimits",
	"brep-short-filters":              "relay/dialect/brep/TestShortFiltersCountLess",
	"brep-games":                      "relay/dialect/brep/TestMatchRefusals",
	"brep-watches":                    "relay/client/TestWatchRefusals",
	"brep-control-bytes":              "relay/dialect/brep/TestManyReceipts",
	"brep-unready-bytes":              "relay/dialect/brep/TestBreachesBeforeLogin",
	"handshake-timeout":               "relay/dialect/brep/TestNoAnswer",
	"json-message-bytes":              "relay/dialect/jsonmsg/TestEveryMessage",
	"json-rate":                       "relay/dialect/jsonmsg/TestEveryMessage",
	"json-burst":                      "relay/dialect/jsonmsg/TestEveryMessage",
	"json-byte-rate":                  "relay/TestRate",
	"json-byte-burst":                 "relay/TestRate",
	"json-connections":                "relay/dialect/jsonmsg/TestConnectionsOfASource",
	"json-connect-rate":               "relay/internal/admit/TestGateIsFair",
	"json-inbox-messages":             "relay/dialect/jsonmsg/TestInboxHolds500",
	"json-inbox-bytes":                "relay/TestQuota",
	"json-inbox-per-sender":           "relay/TestQuota",
	"json-inbox-sender-bytes":         "cmd/sotto/internal/serve/TestSenderShare",
	"json-inbox-ttl":                  "relay/dialect/jsonmsg/TestInboxHolds500",
	"json-inbox-drop-oldest":          "relay/dialect/jsonmsg/TestInboxHolds500",
	"json-rooms":                      "relay/dialect/jsonmsg/TestRooms",
	"json-room-members":               "relay/dialect/jsonmsg/TestRooms",
	"json-subscriptions":              "relay/dialect/jsonmsg/TestTopics",
	"json-games":                      "relay/dialect/jsonmsg/TestMatch",
	"json-topic-bytes":                "relay/TestTopicRefusals",
	"json-topic-levels":               "relay/TestTopicRefusals",
	"json-register-timeout":           "relay/dialect/jsonmsg/TestDefaults",
	"json-name-bytes":                 "relay/dialect/jsonmsg/TestNameBytes",
	"json-aliases":                    "relay/dialect/jsonmsg/TestAliasBounds",
	"json-aliases-per-source":         "relay/dialect/jsonmsg/TestAliasBounds",
	"json-alias-ttl":                  "relay/dialect/jsonmsg/TestAliasBounds",
	"json-datagram-bytes":             "relay/dialect/jsonmsg/TestDatagramTooLarge",
	"json-datagram-rate":              "transport/udp/TestSourceRate",
	"json-datagram-pace":              "transport/udp/TestPace",
	"json-datagram-idle":              "transport/udp/TestIdle",
	"blind-frame-bytes":               "relay/dialect/blind/TestSize",
	"blind-rate":                      "relay/dialect/blind/TestRate",
	"blind-burst":                     "relay/dialect/blind/TestRate",
	"blind-byte-rate":                 "relay/dialect/blind/TestRate",
	"blind-byte-burst":                "relay/dialect/blind/TestRate",
	"blind-connections":               "relay/internal/admit/TestGateSource",
	"blind-connect-rate":              "relay/internal/admit/TestGateIsFair",
	"blind-subscriptions":             "relay/dialect/blind/TestSubscriptionFlood",
	"blind-aliases":                   "relay/TestRotate",
	"blind-alias-chain":               "cmd/sotto/TestPresetBrainstorm",
	"blind-outbox-messages":           "relay/dialect/blind/TestSlow",
	"blind-outbox-bytes":              "relay/dialect/blind/TestSlow",
	"blind-key-bytes":                 "relay/dialect/blind/TestLimits",
	"blind-rotate-grace":              "relay/dialect/blind/TestGrace",
	"mailbox-blob-bytes":              "relay/dialect/mailbox/TestBlobSize",
	"mailbox-recipient-blobs":         "relay/dialect/mailbox/TestQuotas",
	"mailbox-sender-blobs":            "relay/dialect/mailbox/TestQuotas",
	"mailbox-ttl":                     "relay/dialect/mailbox/TestThirtyDays",
	"mailbox-rate":                    "relay/dialect/mailbox/TestRate",
	"mailbox-burst":                   "relay/dialect/mailbox/TestRate",
	"mailbox-body-timeout":            "relay/dialect/mailbox/TestSlowBody",
	"unready-connections":             "relay/TestUnready",
	"takeover-burst":                  "relay/TestBrake",
	"takeover-interval":               "relay/TestBrake",
	"write-timeout":                   "relay/TestSlowReaderIsCut",
	"outbox-messages":                 "cmd/sotto/internal/serve/TestOutboxLimits",
	"outbox-bytes":                    "cmd/sotto/internal/serve/TestOutboxLimits",
	"window-messages":                 "relay/TestWindow",
	"window-bytes":                    "relay/TestWindowBytes",
	"ack-timeout":                     "relay/TestNotices",
	"control-bytes":                   "relay/TestControlIsBounded",
	"endpoints":                       "relay/dialect/brep/TestBindRefusals",
	"endpoint-bytes":                  "relay/dialect/brep/TestChannelQueueIsFair",
	"flush-bytes":                     "relay/TestFrozenReader relay/TestNothingLost",
	"transit-bytes":                   "cmd/sotto/TestTransitBudget",
	"store-bytes":                     "cmd/sotto/internal/serve/TestStoreCaps",
	"store-messages":                  "cmd/sotto/internal/serve/TestStoreCaps",
	"store-reserve-bytes":             "cmd/sotto/internal/serve/TestStoreCaps",
	"state-bytes":                     "cmd/sotto/internal/serve/TestLimitsAreLogged",
	"log-entries":                     "relay/internal/test/storage/TestFeedDropsAndDocumentRefuses",
	"reads of logs on one connection": "relay/internal/test/storage/TestReadsAreBounded",
	"roster with its keys":            "relay/internal/test/storage/TestBadLogFramesAreRefused",
	"log-bytes":                       "relay/internal/test/storage/TestFeedDropsAndDocumentRefuses",
	"file-bytes":                      "relay/client/files/TestLimitsRefuseAtOnce",
	"file-ttl":                        "relay/client/files/TestExpiry",
	"file-store-bytes":                "relay/client/files/TestLimitsRefuseAtOnce relay/client/files/TestOneSourceCannotFillTheRoom",
	"public-file-byte-rate":           "relay/node/TestOutsidersShareTheRates",
	"public-file-total-byte-rate":     "relay/node/TestOutsidersShareTheRates",
	"requests of outsiders for files": "relay/node/TestOutsidersCannotStarveMembers",
	"guests":                          "relay/node/TestGuestsAreCountedAgainstTheirSponsor",
	"push-bytes":                      "relay/webpush/TestSourcesShareTheTable",
	"record-bytes":                    "relay/dialect/brep/TestSourcesShareTheRoomForRecords",
	"log-ttl":                         "relay/internal/test/storage/TestLogsExpire",
	"retained-values":                 "relay/TestRetainedCaps",
	"retained-bytes":                  "relay/TestRetainedCaps",
	"aliases":                         "relay/TestRotate",
	"purge-interval":                  "relay/TestExpiry",
	"hook-timeout":                    "relay/TestPolicy",

	"[groups listed](../spec/logs.md#listing-groups) for one key": "relay/internal/test/storage/TestInvitationsAreLimitedBySource",
	"index of groups; cache of rosters":                           "relay/dialect/brep/internal/logstore/TestIndexStaysWithinItsBudget",

	"groups with a [notice](../spec/logs.md#notices) that waits for one connection": "relay/internal/test/storage/TestTooManyPendingNoticesBecomeOne",

	"[records](../spec/records.md#limits) of one key": "relay/dialect/brep/TestLimitsOfOneKeysRecords",

	"HTTP request headers":                            "relay/node/TestWebServerBoundsRequests internal/test/adversary/TestSlowLoris",
	"whole HTTP request":                              "relay/node/TestWebServerBoundsRequests",
	"receiving one WebSocket or TCP message":          "transport/ws/TestMinimumRate transport/tcp/TestMessageTimeout",
	"silence on a WebSocket":                          "transport/ws/TestSilence",
	"silence over TCP, after handshake v2":            "relay/dialect/brep/TestSilentPeer",
	"finished jobs of one pool":                       "relay/internal/pool/TestLatestFinishedJobsAreRemembered",
	"secondary sessions of one key":                   "relay/client/TestTooManySecondarySessions",
	"channel frames waiting for a lookup in the mesh": "mesh/internal/channels/TestHeldFramesAreBounded",
	"WebSocket control frames":                        "transport/ws/TestWire",
	"concurrent TLS handshakes over TCP":              "transport/tcp/TestHandshakes",
	"connections waiting for a PROXY header":          "transport/proxyproto/TestSilence internal/netconn/TestCrowd",
	"STUN connection":                                 "relay/node/TestSTUNLifetime relay/node/TestSTUNBoundsMessages",
	"file of ?page=":                                  "cmd/sotto/TestServeFails",
	"configuration file":                              "cmd/sotto/TestServeFails",
}
