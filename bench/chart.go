package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// The layout of the chart, in pixels. Its axis is logarithmic, so that half and double are equally long.
const (
	chartWidth = 760
	chartTop   = 78
	rowHeight  = 22
	parityX    = 505 // where sotto equals NATS
	doubling   = 60
	doublings  = 3 // on each side of parityX
)

// chart returns an SVG image with a bar for each row. It has its own background, so that it is
// legible on light and dark pages.
func (r *report) chart() string {
	var bars strings.Builder
	y := chartTop
	for _, t := range tables {
		rows := r.rowsOf(t)
		if len(rows) == 0 || t.other != "NATS" {
			continue
		}
		title := t.title
		switch t {
		case memoryTable:
			title += " (NATS ÷ sotto)"
		case routingTable, logTable:
			title += " (for latency, NATS ÷ sotto)"
		}
		y += rowHeight + 6
		fmt.Fprintf(&bars, `<text x="16" y="%d" font-weight="bold" fill="#111">%s</text>`+"\n", y-6, title)
		for _, row := range rows {
			advantage := row.ratio(value)
			if t == memoryTable || row.unit == latencyUnit || row.unit == delayUnit {
				advantage = 1 / advantage
			}
			drawBar(&bars, y, row.name, advantage)
			y += rowHeight
		}
	}

	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="Helvetica, Arial, sans-serif" font-size="13">
<rect width="%[1]d" height="%[2]d" fill="#fff"/>
<text x="16" y="26" font-size="16" fill="#111">sotto's rate as a multiple of that of NATS</text>
<text x="16" y="46" fill="#555">Right of 1, sotto is ahead. The scale is logarithmic, and a pointed bar continues beyond it.</text>
`, chartWidth, y+16)
	for i := -doublings; i <= doublings; i++ {
		label, stroke := fmt.Sprint(1<<max(i, -i)), "#ddd"
		if i < 0 {
			label = "1/" + label
		} else if i == 0 {
			stroke = "#555"
		}
		fmt.Fprintf(&b, `<path d="M%d %dV%d" stroke="%s"/>`+"\n", parityX+i*doubling, chartTop+6, y+4, stroke)
		fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="middle" fill="#555">%s</text>`+"\n", parityX+i*doubling, chartTop, label)
	}
	return b.String() + bars.String() + "</svg>\n"
}

// drawBar draws the row whose upper edge is at y.
func drawBar(b *strings.Builder, y int, name string, ratio float64) {
	fmt.Fprintf(b, `<text x="28" y="%d" fill="#333">%s</text>`+"\n", y+15, html.EscapeString(name))
	if !(ratio > 0) { // a run with very few connections can measure no memory at all
		return
	}
	direction, color, anchor := 1.0, "#1d4ed8", "start"
	if ratio < 1 {
		direction, color, anchor = -1, "#c2410c", "end"
	}
	length, point := math.Abs(math.Log2(ratio)), 0.0
	if length > doublings {
		length, point = doublings, 8*direction
	}
	end := parityX + direction*length*doubling
	fmt.Fprintf(b, `<path d="M%d %dH%.1fl%g 7l%g 7H%[1]dz" fill="%[6]s"/>`+"\n", parityX, y+4, end, point, 0-point, color)
	fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="%s" fill="#111">%s</text>`+"\n", end+point+5*direction, y+15, anchor, figure(ratio))
}
