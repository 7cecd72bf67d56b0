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

// plotX is where a lead lies on the axis; what is beyond it lies at its end.
func plotX(lead float64) int {
	power := min(max(math.Log2(lead), plotPowerMin), plotPowerMax)
	return plotLeft + int((power-plotPowerMin)*plotPower)
}

// drawing is an SVG picture.
type drawing struct{ bytes.Buffer }

func (d *drawing) text(x, y int, anchor, text string) {
	fmt.Fprintf(d, `<text x="%d" y="%d" text-anchor="%s">%s</text>`+"\n", x, y+4, anchor,
		html.EscapeString(text))
}

func (d *drawing) box(x, y, width, height int, colour string) {
	fmt.Fprintf(d, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n", x, y, width, height,
		colour)
}

// mark is filled for a racer that syncs.
func (d *drawing) mark(x, y int, who server) {
	colour, fill := "#0060b0", "none"
	if who.kind == kindNATS {
		colour = "#d07000"
	}
	if who.syncs {
		fill = colour
	}
	fmt.Fprintf(d, `<circle cx="%d" cy="%d" r="4" stroke="%s" stroke-width="2" fill="%s"/>`+"\n",
		x, y, colour, fill)
}

// plot draws this server's lead over each peer in every figure. The axis is logarithmic, so that
// half as good is as far from the middle as twice as good.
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
		return s.kind != kindKafka && s.kind != kindNATS
	})
	for i, who := range peers {
		d.mark(margin+i*legendStep, plotLine, who)
		d.text(margin+i*legendStep+10, plotLine, "start", who.label())
	}
	for i, r := range rs.all {
		y := plotTop + i*plotLine + plotLine/2
		d.box(plotLeft, y, plotRight-plotLeft, 1, "#eee")
		d.text(plotLeft-10, y, "end", strings.TrimPrefix(r.name(), suitePeers))
		for _, who := range peers {
			if lead, ok := r.lead(who.name); ok {
				d.mark(plotX(lead), y, who)
			}
		}
	}
	d.WriteString("</svg>\n")
	return d.Bytes()
}
