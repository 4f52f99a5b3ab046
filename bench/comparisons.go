package main

import (
	"errors"
	"fmt"
	"log"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/netns"
	"github.com/sotto-relay/sotto/relay/client"
)

// A table groups the rows that have the same columns.
type table struct {
	marker string // names its place in docs/reference/figures.md; empty if -write leaves it alone
	title  string
	cpu    string // whose CPU time it shows; empty for none
	other  string // what sotto is compared with, or empty; only tables with NATS are in the chart
}

var (
	clientTable  = &table{"clients", "What a client gets", "clients", "NATS"}
	shareTable   = &table{"", "Sharing beside other baselines", "", "baseline"}
	fileTable    = &table{"", "Stored files", "", "baseline"}
	pushTable    = &table{"", "Notifications", "", "baseline"}
	routingTable = &table{"routing", "What the relay routes", "server", "NATS"}
	memoryTable  = &table{"memory", "Memory of an idle connection", "", "NATS"}
	logTable     = &table{"logs", "Logs beside JetStream", "server", "NATS"}
	chatTable    = &table{"", "More groups, and a cluster", "server", "baseline"}
	logCostTable = &table{"", "Logs beside other baselines", "server", "baseline"}
	pageTable    = &table{"", "Reading a feed from its end", "", "baseline"}
	peakTable    = &table{"", "Readers on a small relay", "", "limit"}
	groupTable   = &table{"", "What membership costs", "", ""}
	storeTable   = &table{"", "The client's store", "clients", "inbox/disk"}
	jobTable     = &table{"jobs", "Jobs", "clients", "JetStream"}
	poolTable    = &table{"pools", "Pools", "server", "baseline"}
	requestTable = &table{"requests", "Requests", "clients", "nats.go"}
	jobCostTable = &table{"", "What stores cost a sender of batches", "clients", "storeless"}
	deviceTable  = &table{"", "Devices and scripts", "", "baseline"}
	ntfyTable    = &table{"", "Posting from a script", "", "ntfy"}
	postTable    = &table{"", "What a post costs", "", ""}
	privateTable = &table{"", "A private relay", "server", "token"}
	newsTable    = &table{"", "Read-only groups", "server", "ordinary"}
	directTable  = &table{"", "Direct paths", "", "relay"}

	tables = []*table{
		clientTable, storeTable, jobTable, poolTable, requestTable, jobCostTable,
		shareTable, fileTable, pushTable, directTable,
		routingTable, memoryTable, logTable, chatTable, logCostTable, pageTable, peakTable, groupTable,
		deviceTable, ntfyTable, postTable, privateTable, newsTable,
	}
)

const (
	latencyUnit = "µs, lower is better"
	delayUnit   = "ms, lower is better"
)

// A measurement starts a server, puts load on it and returns what it has observed.
type measurement func(*trial) (sample, error)

// A sample is the result of one measurement.
type sample struct {
	value float64 // in the unit of its comparison

	// CPU time in microseconds for each message, or whatever else value counts.
	serverCPU, clientCPU float64
}

// A comparison is a measurement of NATS or another baseline, and the measurements of sotto that are compared with it.
type comparison struct {
	table *table
	unit  string
	nats  measurement // nil if there is no baseline
	rows  []row
}

type row struct {
	name  string
	sotto measurement
}

// highLimits switches the rate limiters on, with rates that nothing reaches.
var highLimits = []string{
	"--limit", "brep-rate=1000000000", "--limit", "brep-burst=1000000000",
	"--limit", "brep-byte-rate=1000GB", "--limit", "brep-byte-burst=1GB",
}

var comparisons = []comparison{
	{clientTable, "messages/s", messages(openNATS), []row{
		{"letters", messages(sottoClients{}.openLetters)},
		{"letters, disk Store", messages(sottoClients{openStore: stateStore}.openLetters)},
		{"channel messages", messages(sottoClients{}.open)},
		{"channel messages, default limits", messages(sottoClients{defaultLimits: true}.open)},
		{"publications", messages(sottoClients{}.openTopic)},
		{"publications, default limits", messages(sottoClients{defaultLimits: true}.openTopic)},
	}},
	{clientTable, "messages/s", messages(openXKeys), []row{
		{"letters, against xkeys", messages(sottoClients{}.openLetters)},
	}},
	{clientTable, "calls/s", calls(openXKeys), []row{
		{"letters with replies, against xkeys", calls(sottoClients{}.openLetters)},
	}},
	{requestTable, "calls/s", calls(openXKeys), []row{
		{"requests, against xkeys", calls(sottoClients{}.openService)},
		{"requests to idle agents, against xkeys", idleAgents},
	}},
	{requestTable, "calls/s", callsOf(500_000, 1, openXKeys), []row{
		{"requests of 500 KB, against xkeys", callsOf(500_000, 1, sottoClients{}.openService)},
	}},
	{requestTable, "calls/s", callsOf(messageSize, 64, openConcurrentXKeys), []row{
		{"requests, 64 at a time, against xkeys", callsOf(messageSize, 64, sottoClients{}.openService)},
	}},
	{clientTable, "calls/s", calls(openNATS), []row{
		{"channel calls", calls(sottoClients{}.open)},
	}},
	{clientTable, "MB/s", stream(openNATS), []row{
		{"channel stream", stream(sottoClients{}.open)},
		{"channel stream, default limits", stream(sottoClients{defaultLimits: true}.open)},
	}},
	{clientTable, "MB/s", file(openNATS), []row{
		{"file", file(sottoClients{}.open)},
		{"file, default limits", file(sottoClients{defaultLimits: true}.open)},
	}},
	{clientTable, "MB/s", natsLargeFile, []row{
		{"share, 1 GiB", shareLargeFile},
	}},

	{storeTable, "messages/s", messages(sottoClients{openStore: diskStore}.openLetters), []row{
		{"store, letters", messages(sottoClients{openStore: stateStore}.openLetters)},
	}},

	{jobTable, "jobs/s", batchedJobs.through(natsJobs(publishAsync)), []row{
		{"jobs, batches", batchedJobs.through(sottoJobs{submit: sendAll}.open)},
		{"jobs, one by one", singleJobs.through(sottoJobs{submit: sendNoWait, recordEach: true}.open)},
		{"letters, relay with a disk", singleJobs.through(sottoJobs{submit: sendNoWait, recordEach: true, noStores: true}.open)},
	}},
	{jobTable, "jobs/s", singleJobs.through(natsJobs(publishAsyncWithIDs)), []row{
		{"jobs, one by one with keys",
			singleJobs.through(sottoJobs{submit: sendWithKeys(client.NoWait()), recordEach: true}.open)},
	}},
	{jobTable, "jobs/s", batchedJobs.through(natsJobs(publishAtomic)), []row{
		{"jobs, against atomic batches", batchedJobs.through(sottoJobs{submit: sendAll}.open)},
	}},
	{jobTable, "jobs/s", singleJobs.through(natsJobs(publishEach)), []row{
		{"jobs, each awaited", singleJobs.through(sottoJobs{submit: sendEach()}.open)},
	}},
	{jobTable, "jobs/s", singleJobs.through(natsJobs(publishEachWithID)), []row{
		{"jobs, each awaited with keys", singleJobs.through(sottoJobs{submit: sendWithKeys()}.open)},
	}},
	{jobTable, "jobs/s", manyGoroutines.through(natsJobs(publishEach)), []row{
		{"jobs, 64 goroutines", manyGoroutines.through(sottoJobs{submit: sendEach()}.open)},
	}},
	{jobTable, "jobs/s", manyGoroutines.through(natsJobs(publishEachWithID)), []row{
		{"jobs, 64 goroutines with keys", manyGoroutines.through(sottoJobs{submit: sendWithKeys()}.open)},
	}},
	{jobTable, "jobs/s", manyProducers.through(natsJobs(publishEach)), []row{
		{"jobs, 64 producers", manyProducers.through(sottoJobs{submit: sendEach()}.open)},
	}},
	{poolTable, "jobs/s", pooledJobs.through(openNATSPool), []row{
		{"pool of three", pooledJobs.through(sottoPool{workers: 3, mayRepeat: true}.open)},
	}},
	{poolTable, "jobs/s", pooledJobs.through(sottoPool{workers: 1, ordered: true, inCluster: true, mayRepeat: true}.open), []row{
		{"pool of three, cluster", pooledJobs.through(sottoPool{workers: 3, inCluster: true, mayRepeat: true}.open)},
	}},
	{poolTable, "jobs/s", fewJobs.through(sottoPool{workers: 1, slow: true}.open), []row{
		{"pool of eight, jobs of 50 ms", fewJobs.through(sottoPool{workers: 8, slow: true}.open)},
	}},
	{poolTable, "jobs/s", fewJobs.through(sottoPool{workers: 1, postponed: fewPostponed}.open), []row{
		{"pool, 20,000 postponed", fewJobs.through(sottoPool{workers: 1, postponed: manyPostponed}.open)},
	}},
	{jobCostTable, "messages/s", batchedLetters.through(sottoJobs{submit: sendAll, noData: true, noStores: true}.open), []row{
		{"letters, batches with stores", batchedLetters.through(sottoJobs{submit: sendAll, noData: true}.open)},
	}},

	{shareTable, "files/s", tarSmallFiles, []row{
		{"share, 10,000 small files", shareSmallFiles},
	}},
	{shareTable, "MiB", shareMemory(16), []row{
		{"share, memory for 1 GiB", shareMemory(1)},
	}},
	{shareTable, "MB", func(t *trial) (sample, error) { return sample{value: float64(t.shareSize) / 1e6}, nil }, []row{
		{"share, bytes sent with a kill at 70%", bytesWithKill},
	}},
	{shareTable, "s", limitedShareTime(false), []row{
		{"share, text log of 200 MB, default limits", limitedShareTime(true)},
	}},
	{shareTable, "%", nil, []row{
		{"size of that text log after gzip -1", gzippedPercent},
	}},

	{fileTable, "MB/s", shareLargeFile, []row{
		{"stored file, upload of 1 GiB", withLink(1, uploadRate)},
		{"stored file, download of 1 GiB", withLink(1, downloadRate)},
	}},
	{fileTable, "MB/s", withBucket(time.Millisecond, 1, downloadRate), []row{
		{"stored file, download of 1 GiB from a distant bucket", withBucket(150*time.Millisecond, 1, downloadRate)},
	}},
	{fileTable, "MB/s", withBucket(time.Millisecond, 4, uploadRate), []row{
		{"stored file, upload to a distant bucket", withBucket(150*time.Millisecond, 4, uploadRate)},
	}},
	{fileTable, "bytes", nil, []row{
		{"stored file, written to disk for each byte", withLink(1, bytesWritten)},
	}},
	{fileTable, "MiB", withLink(16, relayMemory), []row{
		{"stored file, the relay's memory", withLink(1, relayMemory)},
	}},
	{fileTable, "MiB", withLink(16, programMemory), []row{
		{"stored file, the program's memory", withLink(1, programMemory)},
	}},
	{fileTable, "ms", chatBesideUploads(0), []row{
		{"stored file, a chat beside four uploads", chatBesideUploads(4)},
	}},
	{fileTable, "ms", nil, []row{
		{"stored file, a chat behind its own upload", chatBehindUpload},
	}},

	{pushTable, "ms", pushToAbsent(0), []row{
		{"push, the first of 250", pushToAbsent(1)},
		{"push, all 250", pushToAbsent(250)},
	}},
	{pushTable, "entries/s", appends(openLog), []row{
		{"push, appends without subscribers", appends(openLogWithPush)},
	}},
	{pushTable, "ms", nil, []row{
		{"push, to a silent connection", pushToSilent},
	}},

	// An eighth of the file with an eighth of the default burst has the same rate as the whole.
	{directTable, "MB/s", shareRate(false, 8, "--limit", "brep-byte-burst=4MiB"), []row{
		{"direct share, 1 GiB, default limits", shareRate(true, 1)},
	}},
	{directTable, "MB/s", shareRate(false, 1, "--limits", "off"), []row{
		{"direct share, 1 GiB", shareRate(true, 1, "--limits", "off")},
	}},
	{directTable, "%", nil, []row{
		{"direct share, bytes through the relay", relayedPercent},
	}},
	{directTable, "ms", firstByte(false), []row{
		{"direct tunnel, first byte", firstByte(true)},
	}},
	{directTable, "ms", nil, []row{
		{"direct tunnel, pause when the path is cut", pauseAfterCut},
	}},

	{routingTable, "messages/s", oneToOne(rawNATS{}, "tcp", 128), []row{
		{"1:1, 128 B, TCP", oneToOne(rawBrep{}, "tcp", 128)},
		{"1:1, 128 B, TCP, rate limiters on", oneToOne(rawBrep{flags: highLimits}, "tcp", 128)},
		{"1:1, 128 B, TCP, json", oneToOne(rawJSON{}, "tcp", 128)},
	}},
	{routingTable, "messages/s", oneToOne(rawNATS{}, "ws", 128), []row{
		{"1:1, 128 B, WebSocket", oneToOne(rawBrep{}, "ws", 128)},
		{"1:1, 128 B, WebSocket, acknowledged", oneToOne(rawBrep{ids: true}, "ws", 128)},
	}},
	{routingTable, "messages/s", oneToOne(rawNATS{}, "tcp", 4096), []row{
		{"1:1, 4 KiB, TCP", oneToOne(rawBrep{}, "tcp", 4096)},
	}},
	{routingTable, "messages/s", oneToOne(rawNATS{}, "ws", 4096), []row{
		{"1:1, 4 KiB, WebSocket", oneToOne(rawBrep{}, "ws", 4096)},
		{"1:1, 4 KiB, WebSocket, acknowledged", oneToOne(rawBrep{ids: true}, "ws", 4096)},
	}},
	{routingTable, "deliveries/s", fanOut(rawNATS{}, "tcp"), []row{
		{"fan-out to 500, TCP", fanOut(rawBrep{}, "tcp")},
	}},
	{routingTable, "deliveries/s", fanOut(rawNATS{}, "ws"), []row{
		{"fan-out to 500, WebSocket", fanOut(rawBrep{}, "ws")},
	}},
	{routingTable, "messages/s", enqueue(rawNATS{durable: true}), []row{
		{"durable enqueue", enqueue(rawBrep{ids: true, durable: true})},
	}},
	{routingTable, "logins/s", logins(rawNATS{}), []row{
		{"WebSocket logins", logins(rawBrep{})},
	}},
	{routingTable, "logins/s", logins(rawNATS{nkeys: true}), []row{
		{"WebSocket logins, against NKeys", logins(rawBrep{})},
	}},
	{privateTable, "logins/s", privateLogins(false), []row{
		{"logins as a guest", privateLogins(true)},
	}},
	{routingTable, latencyUnit, latency(rawNATS{}, 0.5), []row{
		{"latency, median", latency(rawBrep{}, 0.5)},
	}},
	{routingTable, latencyUnit, latency(rawNATS{}, 0.99), []row{
		{"latency, 99th percentile", latency(rawBrep{}, 0.99)},
	}},

	{memoryTable, "KiB", idle(rawNATS{}, "ws", 0), []row{
		{"idle WebSocket, fresh", idle(rawBrep{}, "ws", 0)},
	}},
	{memoryTable, "KiB", idle(rawNATS{}, "ws", 100), []row{
		{"idle WebSocket, after 100 messages", idle(rawBrep{ids: true}, "ws", 100)},
	}},
	{memoryTable, "KiB", idle(rawNATS{}, "wss", 0), []row{
		{"idle WebSocket, TLS", idle(rawBrep{}, "wss", 0)},
	}},

	{logTable, "entries/s", appends(openStream("always")), []row{
		{"log, 64 writers", appends(openLog)},
		{"log, 64 writers, minimal clients", appends(openRawLog)},
	}},
	{logTable, "items/s", catchUp(openStream("2m"), 100, 0.4), []row{
		{"log, catching up in batches", catchUp(openLog, 100, 0.4)},
		{"log, catching up in batches, minimal clients", catchUp(openRawLog, 100, 0.4)},
	}},
	{logTable, "posts/s", chatRate(openStreamChats, fewChats), []row{
		{"chat, 1,000 groups", chatRate(openClientChats, fewChats)},
		{"chat, 1,000 groups, minimal clients", chatRate(openRawChats, fewChats)},
	}},
	{logTable, delayUnit, chatDelay(openStreamChats), []row{
		{"chat, 99th percentile", chatDelay(openClientChats)},
		{"chat, 99th percentile, minimal clients", chatDelay(openRawChats)},
	}},

	{chatTable, "posts/s", chatRate(openRawChats, fewBusyChats), []row{
		{"chat, 10,000 groups", chatRate(openRawChats, manyChats)},
	}},
	{chatTable, "posts/s", chatRate(openClusterChats, fewBusyChats), []row{
		{"chat, 10,000 groups, cluster", chatRate(openClusterChats, manyChats)},
	}},
	{newsTable, "posts/s", chatRate(openAnnouncements(false), fewChats), []row{
		{"read-only groups", chatRate(openAnnouncements(true), fewChats)},
	}},

	{logCostTable, "items/s", verification, []row{
		{"log, catching up on single items", catchUp(openLog, 1, 0.2)},
	}},
	{logCostTable, "deliveries/s", liveReaders(false), []row{
		{"log, 500 live readers", liveReaders(true)},
	}},
	{logCostTable, "KiB", readingMemory(0.1), []row{
		{"log, memory for reading", readingMemory(1)},
	}},
	{logCostTable, "MiB", historyMemory(0.1), []row{
		{"history of 5 million entries, memory", historyMemory(1)},
	}},
	{logCostTable, "ms", historyRestart(0.1), []row{
		{"history of 5 million entries, restart", historyRestart(1)},
	}},

	{pageTable, "ms", withFeed(inMemory, false, latestTime), []row{
		{"pages, the latest 50, in memory", withFeed(inMemory, true, latestTime)},
	}},
	{pageTable, "ms", withFeed(onDisk, false, latestTime), []row{
		{"pages, the latest 50, on disk", withFeed(onDisk, true, latestTime)},
	}},
	{pageTable, "ms", withFeed(inPostgres, false, latestTime), []row{
		{"pages, the latest 50, in PostgreSQL", withFeed(inPostgres, true, latestTime)},
	}},
	{pageTable, "KB", withFeed(onDisk, false, latestDownload), []row{
		{"pages, a newcomer's download", withFeed(onDisk, true, latestDownload)},
	}},
	{pageTable, "s", withFeed(inMemory, true, forwards), []row{
		{"pages, all of them, in memory", withFeed(inMemory, true, backwards)},
	}},
	{pageTable, "s", withFeed(onDisk, true, forwards), []row{
		{"pages, all of them, on disk", withFeed(onDisk, true, backwards)},
	}},
	{pageTable, "s", withFeed(inPostgres, true, forwards), []row{
		{"pages, all of them, in PostgreSQL", withFeed(inPostgres, true, backwards)},
	}},

	{peakTable, "MiB", memoryLimit(512), []row{
		{"peak memory, a post of 4 MB to 200 slow readers", slowReaders(1)},
		{"peak memory, two such posts, with --data", slowReaders(2, "--data", "data")},
	}},
	{peakTable, "MiB", memoryLimit(128), []row{
		{"peak memory, 160 connections that follow 1,000 logs each", idleReads},
	}},

	{groupTable, "KB", nil, []row{
		{"group of 250, a member's download for one change", changeDownload},
		{"group invitations, what a stranger's 512 add to a login", strangersRosters},
	}},
	{groupTable, "requests", nil, []row{
		{"group member's login with 500 unchanged groups", loginRequests},
	}},

	{deviceTable, "ms", deviceStart(false), []row{
		{"device, a new one with 100 groups", deviceStart(true)},
	}},
	{deviceTable, "ms", timePosts(sottoPoster, postsInTurn), []row{
		{"post, 24 at once", timePosts(sottoPoster, postsAtOnce)},
	}},
	{ntfyTable, "ms", timePosts(ntfyPoster, eachPost), []row{
		{"post, one message", timePosts(sottoPoster, eachPost)},
	}},
	{postTable, "ms", nil, []row{
		{"post, 100,000 piped lines", pipedLines},
	}},
	{postTable, "round trips", nil, []row{
		{"post, round trips with a state directory", postRoundTrips(true)},
		{"post, round trips without one", postRoundTrips(false)},
	}},
}

// publishedRows returns a regular expression for the rows that docs/reference/figures.md shows.
func publishedRows() string {
	var names []string
	for _, c := range comparisons {
		if c.table.marker == "" {
			continue
		}
		for _, r := range c.rows {
			names = append(names, regexp.QuoteMeta(r.name))
		}
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// selectRows returns the comparisons with only the rows that match filter, and that can run here.
func selectRows(filter *regexp.Regexp) ([]comparison, error) {
	var selected []comparison
	var names []string
	for _, c := range comparisons {
		for _, r := range c.rows {
			names = append(names, r.name)
		}
		c.rows = slices.DeleteFunc(slices.Clone(c.rows), func(r row) bool { return !filter.MatchString(r.name) })
		if len(c.rows) > 0 {
			selected = append(selected, c)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("-run %q matches none of the rows:\n  %s", filter, strings.Join(names, "\n  "))
	}
	return withoutUnavailable(selected), nil
}

// withoutUnavailable drops the direct paths if there are no network namespaces, and says so.
func withoutUnavailable(selected []comparison) []comparison {
	isNtfy := func(c comparison) bool { return c.table == ntfyTable }
	_, err := exec.LookPath("ntfy")
	if err != nil && slices.ContainsFunc(selected, isNtfy) {
		log.Print("skipping the row that is compared with ntfy, which is not in the PATH")
		selected = slices.DeleteFunc(selected, isNtfy)
	}
	isDirect := func(c comparison) bool { return c.table == directTable }
	if !slices.ContainsFunc(selected, isDirect) {
		return selected
	}
	network, err := netns.New()
	if err == nil {
		network.Close()
	} else if errors.Is(err, netns.ErrUnavailable) {
		log.Printf("skipping the rows of direct paths: %v", err)
		return slices.DeleteFunc(selected, isDirect)
	}
	return selected
}
