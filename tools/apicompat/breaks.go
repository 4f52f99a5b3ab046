package main

import (
	"slices"
	"strings"
)

// sdkPrefix marks the breaks of the SDK. Its own tests compare them with its API, so only their steps are checked here.
const sdkPrefix = "sdk: "

// An entry is a break in the list, with a phrase from the changelog's step that covers it.
type entry struct {
	change string
	step   string
}

// check returns a report of where the breaks, their list and the changelog disagree. It is empty if they agree.
func check(breaks []string, list, changelog string) string {
	entries := parseList(list)
	steps := upgradeSteps(changelog)

	var unlisted, stale, withoutStep []string
	for _, change := range breaks {
		if !slices.ContainsFunc(entries, func(e entry) bool { return e.change == change }) {
			unlisted = append(unlisted, change)
		}
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.change, sdkPrefix) && !slices.Contains(breaks, e.change) {
			stale = append(stale, e.change)
		}
		if e.step == "" || !strings.Contains(steps, e.step) {
			withoutStep = append(withoutStep, e.change)
		}
	}
	return paragraph("These changes break the API. Undo them, or list them in tools/breaks.txt:", unlisted) +
		paragraph("These entries of tools/breaks.txt are not breaks. Remove them:", stale) +
		paragraph(`CHANGELOG.md lacks the step of these entries of tools/breaks.txt, under "Unreleased" and "Upgrading":`, withoutStep)
}

func paragraph(heading string, lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return heading + "\n    " + strings.Join(lines, "\n    ") + "\n"
}

func parseList(list string) (entries []entry) {
	step := ""
	for line := range strings.Lines(list) {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || text[0] == '#':
		case line[0] == ' ' || line[0] == '\t':
			entries = append(entries, entry{change: text, step: step})
		default:
			step = text
		}
	}
	return entries
}

// upgradeSteps returns the upgrade steps of the next release as one line, so that a phrase is found wherever it is wrapped.
func upgradeSteps(changelog string) string {
	unreleased := section(changelog, "##", "Unreleased")
	steps := section(unreleased, "###", "Upgrading")
	return strings.Join(strings.Fields(steps), " ")
}

// section returns the text between a heading and the next one of the same level. It is empty if the heading is missing.
func section(markdown, level, title string) string {
	_, rest, _ := strings.Cut(markdown, level+" "+title+"\n")
	text, _, _ := strings.Cut("\n"+rest, "\n"+level+" ")
	return text
}
