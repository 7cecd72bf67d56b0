package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

func curveRowName(rate int) string { return fmt.Sprintf("under load, %d due per second", rate) }

// curveRows measure lateness against load.
func (b *bench) curveRows() (rows []row) {
	for _, rate := range b.reminders.curveRates {
		l := b.dueAt(rate)
		rows = append(rows, row{
			name: curveRowName(rate), run: bind(b.runCurve, l), fresh: true,
			extraTime: b.reminders.loadTime + l.length + time.Duration(l.records)*timeoutPerPending,
		})
	}
	return rows
}

// runCurve loads records with schedule IDs, which then all fall due in random order.
func (b *bench) runCurve(ctx context.Context, t *target, due dueLoad) error {
	const valueBytes = 200
	s := load.NewScatter(due.records, due.records, due.rate, valueBytes)
	l, err := b.loadInTime(ctx, t, timedLoad{
		records: due.records, partitions: load.ScatterPartitions,
		gap: 2 * time.Second, gapMin: time.Second,
		generator: func(first time.Time) func(int, *kgo.Record) {
			s.First = first.UnixMilli()
			return s.Prepare
		},
	})
	if err != nil {
		return err
	}
	late, err := readLateness(ctx, t, l.topic, due.records,
		checkNumbered(due.records, func(i int) (int64, []byte) { return s.Due(i), s.Value(i) }))
	if err != nil {
		return err
	}
	b.recordLatency(late)
	b.record("delivered", late.rate(), unitRate)
	return b.checkCounts(ctx, t, l.topic, due.records, load.ScatterPartitions)
}

// logAxis maps the values from low to high to pixels.
type logAxis struct {
	low, high float64
	from, to  int
}

func (a logAxis) at(v float64) int {
	return a.from + int(math.Round(float64(a.to-a.from)*math.Log(v/a.low)/math.Log(a.high/a.low)))
}

// writeCurve draws the results of the curveRows into the file of -chart, if there is one.
func (b *bench) writeCurve() error {
	if b.chart == "" {
		return nil
	}
	var rates []float64
	var p50, p99 [][]float64
	for _, rate := range slices.Sorted(slices.Values(b.reminders.curveRates)) {
		name := suiteReminders + curveRowName(rate)
		if r := b.report.find(name, metricP50); r != nil {
			rates, p50 = append(rates, float64(rate)), append(p50, r.values[chronosName])
			p99 = append(p99, b.report.find(name, metricP99).values[chronosName])
		}
	}
	if len(rates) == 0 {
		return errors.New(`-chart has nothing to draw: select its rows with -only "under load"`)
	}
	return os.WriteFile(b.chart, drawCurve(rates, p50, p99), 0o644)
}

// drawCurve takes ascending rates, and the seconds of all runs at each. The image has its own
// background, so that it is readable on a dark page.
func drawCurve(rates []float64, p50, p99 [][]float64) []byte {
	const width, height, left, right, top, bottom = 640, 340, 70, 620, 50, 285
	const padding = 1.4 // of the rates, as a factor
	low := int(math.Floor(math.Log10(slices.Min(slices.Concat(p50...)))))
	high := int(math.Floor(math.Log10(slices.Max(slices.Concat(p99...))))) + 1
	x := logAxis{rates[0] / padding, rates[len(rates)-1] * padding, left, right}
	y := logAxis{math.Pow10(low), math.Pow10(high), bottom, top}
	var d drawing
	fmt.Fprintf(&d, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" viewBox="0 0 %[1]d %d" `+
		`font-family="sans-serif" font-size="13">`+"\n", width, height)
	d.box(0, 0, width, height, "#fff")
	d.text(12, 20, "start", "lateness (log scale); bars span the runs")
	d.text((left+right)/2, bottom+38, "middle", "records with schedule IDs due per second (log scale)")
	for power := low; power <= high; power++ {
		seconds := math.Pow10(power)
		label := fmt.Sprintf("%g s", seconds)
		if power < 0 {
			label = fmt.Sprintf("%g ms", math.Pow10(power+3))
		}
		d.box(left, y.at(seconds), right-left, 1, "#ddd")
		d.text(left-8, y.at(seconds), "end", label)
	}
	for _, rate := range rates {
		d.box(x.at(rate), top, 1, bottom-top, "#ddd")
		d.text(x.at(rate), bottom+14, "middle", fmt.Sprintf("%g k", rate/1000))
	}
	curve := func(name, color string, legend int, runs [][]float64) {
		d.box(legend, 19, 20, 3, color)
		d.text(legend+26, 20, "start", name)
		var points []byte
		for i, values := range runs {
			px, py, worst := x.at(rates[i]), y.at(median(values)), y.at(slices.Max(values))
			d.box(px-1, worst, 2, y.at(slices.Min(values))-worst, color)
			d.box(px-3, py-3, 6, 6, color)
			points = fmt.Appendf(points, "%d,%d ", px, py)
		}
		fmt.Fprintf(&d, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n",
			points, color)
	}
	curve(metricP50, "#0060b0", right-130, p50)
	curve(metricP99, "#d07000", right-55, p99)
	d.WriteString("</svg>\n")
	return d.Bytes()
}
