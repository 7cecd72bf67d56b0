package main

import "time"

// figure is one number that a run has measured, for a comparison of two servers.
type figure struct {
	row, what string
	value     float64
	show      func(float64) string
	more      bool // is better than less
}

// isSame says whether two runs have measured the same thing.
func (f figure) isSame(o figure) bool { return f.row == o.row && f.what == o.what }

// noteRate, noteTime, noteCost and noteBytes note a figure of a row, if somebody compares.
func (b *bench) noteRate(row, what string, perSecond float64) {
	b.noteFigure(figure{
		row: row, what: what, value: perSecond, more: true,
		show: func(v float64) string { return count(v) + "/s" },
	})
}

func (b *bench) noteTime(row, what string, d time.Duration) {
	b.noteFigure(figure{row: row, what: what, value: d.Seconds(), show: func(v float64) string {
		return millis(time.Duration(v * float64(time.Second)))
	}})
}

// noteCost notes the server's CPU time of one thing out of many.
func (b *bench) noteCost(row string, cpu time.Duration, things float64) {
	if things == 0 {
		return
	}
	b.noteFigure(figure{
		row: row, what: figureCPU, value: cpu.Seconds() / things, show: func(v float64) string {
			return micros(time.Duration(v*float64(time.Second)*1e3), 1e3)
		},
	})
}

func (b *bench) noteBytes(row, what string, bytes int64) {
	b.noteFigure(figure{row: row, what: what, value: float64(bytes), show: megabytes})
}

func (b *bench) noteFigure(f figure) {
	if b.figures != nil {
		*b.figures = append(*b.figures, f)
	}
}

// noteSample notes what a run of a steady load has measured.
func (b *bench) noteSample(row string, s sample) {
	b.noteRate(row, figureRate, s.rate())
	b.noteCost(row, s.used.cpu, s.records)
}

func (b *bench) noteCount(what string, n int) {
	b.noteFigure(figure{what: what, value: float64(n), show: count})
}
