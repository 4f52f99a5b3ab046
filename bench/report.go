package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	pageFile  = "figures.md"
	chartFile = "benchmarks.svg"
)

// A report is the outcome of a run.
type report struct {
	machine string
	withCPU bool
	results []result
}

// A result is one row, with a sample of each side for each round.
type result struct {
	table       *table
	name, unit  string
	sotto, nats []sample
	sharesNATS  bool // with the row above
}

// sorted returns one quantity of the samples, in ascending order.
func sorted(samples []sample, quantity func(sample) float64) []float64 {
	values := make([]float64, len(samples))
	for i, s := range samples {
		values[i] = quantity(s)
	}
	slices.Sort(values)
	return values
}

func median(sorted []float64) float64 { return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2 }

func value(s sample) float64 { return s.value }

// cpuOf returns the CPU time that the table shows.
func (t *table) cpuOf(s sample) float64 {
	if t.cpu == "clients" {
		return s.clientCPU
	}
	return s.serverCPU
}

// ratio returns sotto's median of a quantity divided by that of NATS.
func (r result) ratio(quantity func(sample) float64) float64 {
	baseline := median(sorted(r.nats, quantity))
	if baseline <= 0 { // memory that has not grown
		return math.NaN()
	}
	return median(sorted(r.sotto, quantity)) / baseline
}

// figure formats v with three significant digits.
func figure(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "n/a"
	}
	scientific := strconv.FormatFloat(v, 'e', 2, 64)
	rounded, _ := strconv.ParseFloat(scientific, 64)
	exponent, _ := strconv.Atoi(scientific[strings.IndexByte(scientific, 'e')+1:])
	if rounded >= 1000 {
		return withCommas(int(rounded))
	}
	return strconv.FormatFloat(rounded, 'f', max(0, 2-exponent), 64)
}

func withCommas(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

func medianAndRange(sorted []float64) string {
	if len(sorted) == 1 {
		return figure(sorted[0])
	}
	return fmt.Sprintf("%s (%s–%s)", figure(median(sorted)), figure(sorted[0]), figure(sorted[len(sorted)-1]))
}

// rowsOf returns the results that belong to a table.
func (r *report) rowsOf(t *table) []result {
	return slices.DeleteFunc(slices.Clone(r.results), func(row result) bool { return row.table != t })
}

// table returns a table in Markdown, or nothing if none of its rows was measured.
func (r *report) table(t *table) string {
	rows := r.rowsOf(t)
	if len(rows) == 0 {
		return ""
	}
	withCPU := r.withCPU && t.cpu != ""
	var b strings.Builder
	line := func(cells []string) { fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | ")) }
	head := []string{"workload", "unit", "sotto", t.other, "ratio"}
	if t.other == "" {
		head = head[:3]
	}
	if withCPU {
		head = append(head, "CPU µs, sotto "+t.cpu, "CPU µs, "+t.other+" "+t.cpu, "CPU ratio")
	}
	line(head)
	fmt.Fprintf(&b, "|---|---|%s\n", strings.Repeat("--:|", len(head)-2))
	for _, row := range rows {
		if row.nats == nil {
			line([]string{row.name, row.unit, medianAndRange(sorted(row.sotto, value)), "", ""}[:min(5, len(head))])
			continue
		}
		nats, natsCPU := medianAndRange(sorted(row.nats, value)), figure(median(sorted(row.nats, t.cpuOf)))
		if row.sharesNATS {
			nats, natsCPU = "as above", "as above"
		}
		cells := []string{row.name, row.unit, medianAndRange(sorted(row.sotto, value)), nats, figure(row.ratio(value))}
		if withCPU {
			cells = append(cells, figure(median(sorted(row.sotto, t.cpuOf))), natsCPU, figure(row.ratio(t.cpuOf)))
		}
		line(cells)
	}
	return b.String()
}

// markdown returns the whole report.
func (r *report) markdown() string {
	text := r.machine + "\n"
	for _, t := range tables {
		if rows := r.table(t); rows != "" {
			text += "\n## " + t.title + "\n\n" + rows
		}
	}
	return text
}

// updatedPage returns the page in docs, with the parts between its markers replaced by those of r.
func updatedPage(docs string, r *report) (string, error) {
	path := filepath.Join(docs, pageFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("-write: %w", err)
	}
	parts := [][2]string{{"summary", r.machine + "\n\n![The ratios of the tables below, as a bar chart](" + chartFile + ")\n"}}
	for _, t := range tables {
		if t.marker != "" {
			parts = append(parts, [2]string{t.marker, r.table(t)})
		}
	}
	page := string(b)
	for _, part := range parts {
		begin, end := "<!-- begin "+part[0]+" -->", "<!-- end "+part[0]+" -->"
		before, rest, _ := strings.Cut(page, begin)
		_, after, ok := strings.Cut(rest, end)
		if !ok {
			return "", fmt.Errorf("-write: %s must contain the lines %s and %s", path, begin, end)
		}
		page = before + begin + "\n\n" + part[1] + "\n" + end + after
	}
	return page, nil
}

func writeDocs(docs string, r *report) error {
	page, err := updatedPage(docs, r)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(docs, chartFile), []byte(r.chart()), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(docs, pageFile), []byte(page), 0o644)
}
