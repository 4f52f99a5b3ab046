//go:build (long || medium) && unix

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/natstest"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A query is a PromQL expression, with the labels that are shown of its result.
type query struct {
	expr  string
	shown []string
}

// captures returns the first group of each match of pattern.
func captures(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func alertQueries(t *testing.T) (queries []query) {
	for _, rule := range strings.Split(servetest.Deployed(t, "alerts.yml"), "- alert:")[1:] {
		expr := captures(`expr: (.*)\n *(?:for|labels):`, rule)
		require.Len(t, expr, 1, "each expr must be on one line: %s", rule)
		queries = append(queries, query{expr[0], captures(`\$labels\.(\w+)`, rule)})
	}
	require.NotEmpty(t, queries)
	return queries
}

func dashboardQueries(t *testing.T) (queries []query) {
	var dashboard struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	text := servetest.Deployed(t, "dashboard.json", "$__rate_interval", "1m")
	require.NoError(t, json.Unmarshal([]byte(text), &dashboard))
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, query{target.Expr, captures(`\{\{(\w+)\}\}`, target.LegendFormat)})
		}
	}
	require.Len(t, queries, strings.Count(text, `"expr"`), "no panel may be nested")
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			queries = append(queries, query{captures(`^label_values\((.*),`, v.Query)[0], captures(`(\w+)\)$`, v.Query)})
		}
	}
	return queries
}

// A catalog holds the values of each label of each metric.
type catalog map[string]map[string][]string

func (c catalog) add(exposition string) {
	for _, sample := range captures(`(?m)^(\w.*) \S+$`, exposition) {
		name, labels, _ := strings.Cut(sample, "{")
		if c[name] == nil {
			c[name] = map[string][]string{"job": {"sotto"}, "instance": nil} // which Prometheus adds
		}
		for _, m := range matcher.FindAllStringSubmatch(labels, -1) {
			c[name][m[1]] = append(c[name][m[1]], m[2])
		}
	}
}

var (
	matcher  = regexp.MustCompile(`(\w+)\s*(?:=~|!~|!=|=)\s*"([^"]*)"`)
	grouping = regexp.MustCompile(`\b(?:by|without|on|ignoring)\s*\(([^)]*)\)`)
	syntax   = regexp.MustCompile(`\w+\s*\(|\[[^]]*\]|\b(?:and|or|unless|bool)\b`) // functions, ranges and operators
	selector = regexp.MustCompile(`\b([a-zA-Z_]\w*)(\{[^}]*\})?`)
)

// unknown returns the metrics, labels and label values in q that the catalog lacks.
func (c catalog) unknown(q query) (names []string) {
	labels := slices.Clone(q.shown)
	for _, m := range grouping.FindAllStringSubmatch(q.expr, -1) {
		labels = append(labels, captures(`(\w+)`, m[1])...)
	}
	for _, s := range selector.FindAllStringSubmatch(syntax.ReplaceAllString(grouping.ReplaceAllString(q.expr, ""), " "), -1) {
		metric := c[s[1]]
		if metric == nil {
			names = append(names, s[1])
		}
		labels = slices.DeleteFunc(labels, func(label string) bool { _, ok := metric[label]; return ok })
		for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
			for value := range strings.SplitSeq(m[2], "|") {
				values, ok := metric[m[1]]
				if isVariable := strings.HasPrefix(value, "$"); !ok || !isVariable && !slices.Contains(values, value) {
					names = append(names, m[1]+"="+value)
				}
			}
		}
	}
	return append(names, labels...)
}

// scrapeAllFeatures returns the metrics of relays that use every feature between them.
func scrapeAllFeatures(t *testing.T) string {
	dir := t.TempDir()
	writeCertificate(t, dir)
	single := servetest.Serve(t, "--data", dir+"/data", "--mesh", "closed", "--limit", "brep-connections=1", "--wake-url", "http://"+testenv.FreeAddress(t),
		"--push-contact", "mailto:ops@example.org",
		"--listen", "udp://127.0.0.1:0", "--listen", "wss://127.0.0.1:0?cert="+dir+"/cert.pem&key="+dir+"/key.pem")
	servetest.Eventually(t, "a limit has been hit", func() bool {
		if conn, err := ws.Dialer(single.URL(), nil)(t.Context()); err == nil {
			t.Cleanup(func() { _ = conn.Close(transport.CloseNormal, "") })
		}
		return strings.Contains(single.Scrape("/metrics"), `sotto_limit_hits_total{dialect="brep",limit="brep-connections"} `)
	})
	node := servetest.StartCluster(t, []string{pgtest.Shared(t).URL()}, "--cluster-nats", natstest.Start(t).URL)[0]
	return single.Scrape("/metrics") + node.Scrape("/metrics")
}

func TestMonitoringUsesExportedMetrics(t *testing.T) {
	t.Parallel()
	exposition := scrapeAllFeatures(t)
	assert.Regexp(t, `sotto_build_info\{goversion="`+regexp.QuoteMeta(runtime.Version())+`",revision="\w+",version=".+"\} 1`, exposition)
	exported := make(catalog)
	exported.add(exposition + "up 1\n")
	for _, q := range append(alertQueries(t), dashboardQueries(t)...) {
		assert.Empty(t, exported.unknown(q), q.expr)
	}
	mistaken := query{`sum by (cause) (rate(sotto_messages_dropped_total{reason=~"slow|lost",kind="$x"}[5m])) / sotto_nothing`, []string{"host"}}
	assert.ElementsMatch(t, []string{"cause", "reason=lost", "kind=$x", "sotto_nothing", "host"}, exported.unknown(mistaken))

	page, err := os.ReadFile("../../../docs/reference/metrics.md")
	require.NoError(t, err)
	documented := captures("`(sotto_\\w+)", string(page))
	for name := range exported {
		assert.True(t, !strings.HasPrefix(name, "sotto_") || slices.Contains(documented, name), "%s is not documented", name)
	}
}

func TestMonitoringWithPromtool(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, q := range dashboardQueries(t) {
		rules += fmt.Sprintf("  - {record: query%d, expr: %q}\n", i, q.expr)
	}
	dashboard := filepath.Join(t.TempDir(), "dashboard.yml")
	require.NoError(t, os.WriteFile(dashboard, []byte(rules), 0o600))
	for _, args := range [][]string{{"check", "rules", "../../../deploy/alerts.yml", dashboard}, {"test", "rules", "testdata/alerts_test.yml"}} {
		out, err := exec.Command(servetest.Tool(t, "promtool"), args...).CombinedOutput()
		assert.NoError(t, err, "%s", out)
	}
}
