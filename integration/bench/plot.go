package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// The layout of the plot, in pixels, and the powers of two at the ends of its axis.
const (
	plotLeft, plotTop          = 330, 84
	plotLine, plotPower        = 19, 44
	plotPowerMin, plotPowerMax = -4, 8
	plotRight                  = plotLeft + (plotPowerMax-plotPowerMin)*plotPower
)

// plotX returns the x coordinate of an advantage, clamped to the axis.
func plotX(lead float64) int {
	power := min(max(math.Log2(lead), plotPowerMin), plotPowerMax)
	return plotLeft + int((power-plotPowerMin)*plotPower)
}

// drawing builds an SVG image.
type drawing struct{ bytes.Buffer }

func (d *drawing) text(x, y int, anchor, text string) {
	fmt.Fprintf(d, `<text x="%d" y="%d" text-anchor="%s">%s</text>`+"\n", x, y+4, anchor,
		html.EscapeString(text))
}

func (d *drawing) box(x, y, width, height int, color string) {
	fmt.Fprintf(d, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n", x, y, width, height,
		color)
}

// mark draws a server's circle, which is filled if the server syncs.
func (d *drawing) mark(x, y int, peer server) {
	color, fill := "#0060b0", "none"
	if peer.syncs {
		fill = color
	}
	fmt.Fprintf(d, `<circle cx="%d" cy="%d" r="4" stroke="%s" stroke-width="2" fill="%s"/>`+"\n",
		x, y, color, fill)
}

// plot draws the advantage of chronos over Kafka in every metric. The axis is logarithmic,
// so half as good and twice as good are equally far from 1.
func (rs *report) plot() []byte {
	const margin, legendStep = 30, 210
	var d drawing
	rows := len(rs.all) * plotLine
	width, height := plotRight+margin, plotTop+rows+margin/2
	fmt.Fprintf(&d, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" `+
		`font-family="sans-serif" font-size="12">`+"\n", width, height)
	d.box(0, 0, width, height, "#fff")
	d.box(plotLeft, plotTop, plotX(1)-plotLeft, rows, "#fbe4e4")
	d.text(plotX(1)-12, plotTop-32, "end", "chronos (synced) is behind")
	d.text(plotX(1)+12, plotTop-32, "start", "ahead: times as good, by the medians")
	for power := plotPowerMin; power <= plotPowerMax; power++ {
		lead := math.Exp2(float64(power))
		label := fmt.Sprint(lead)
		if power < 0 {
			label = fmt.Sprint("1/", 1/lead)
		}
		switch power {
		case plotPowerMin:
			label = "≤" + label
		case plotPowerMax:
			label = "≥" + label
		}
		d.box(plotX(lead), plotTop, 1, rows, "#ddd")
		d.text(plotX(lead), plotTop-12, "middle", label)
	}
	d.box(plotX(1), plotTop, 1, rows, "#000")
	peers := slices.DeleteFunc(slices.Clone(servers), func(s server) bool {
		return s.kind != kindKafka
	})
	for i, peer := range peers {
		d.mark(margin+i*legendStep, plotLine, peer)
		d.text(margin+i*legendStep+10, plotLine, "start", peer.label())
	}
	for i, r := range rs.all {
		y := plotTop + i*plotLine + plotLine/2
		d.box(plotLeft, y, plotRight-plotLeft, 1, "#eee")
		d.text(plotLeft-10, y, "end", strings.TrimPrefix(r.name(), suitePeers))
		for _, peer := range peers {
			if lead, ok := r.advantage(peer.name); ok {
				d.mark(plotX(lead), y, peer)
			}
		}
	}
	d.WriteString("</svg>\n")
	return d.Bytes()
}
