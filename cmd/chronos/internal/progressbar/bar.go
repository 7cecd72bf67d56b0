package progressbar

import (
	"io"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Options configures a Bar.
type Options struct {
	Screen  io.Writer
	Clock   clock.Clock
	Label   string // describes the work, such as "sending"
	Total   int64  // the amount of work in bytes or records; no bar is shown if it is 0
	Bytes   bool   // Total counts bytes, not records
	Seconds bool   // Total counts seconds, so the bar shows no rate
}

// showAfter is the delay before the bar first appears. For a shorter command, the bar would only
// flicker.
const showAfter = time.Second

// drawEvery is the minimum time between redraws.
const drawEvery = 100 * time.Millisecond

// Bar is a progress bar. Its methods are safe for concurrent use, and do nothing on a nil Bar.
type Bar struct {
	clock clock.Clock

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		bar     *progressbar.ProgressBar // nil after Clear
		next    time.Duration            // earliest next redraw, on the Clock.Elapsed scale
		waiting int64                    // progress since the last redraw
		drawn   bool
	}
}

// New returns a bar that appears once the work has taken showAfter. It returns nil if the total is
// unknown.
func New(o Options) *Bar {
	if o.Total <= 0 {
		return nil
	}
	b := &Bar{clock: o.Clock}
	b.mu.next = o.Clock.Elapsed() + showAfter
	b.mu.bar = progressbar.NewOptions64(o.Total,
		progressbar.OptionSetWriter(o.Screen), progressbar.OptionSetDescription(o.Label),
		progressbar.OptionShowCount(), progressbar.OptionShowBytes(o.Bytes),
		progressbar.OptionSetPredictTime(true), progressbar.OptionClearOnFinish(),
		progressbar.OptionSetItsString("records"), showRate(!o.Bytes && !o.Seconds))
	b.mu.bar.StartWithoutRender()
	return b
}

// showRate returns the option that shows the record rate. A bar that counts bytes already shows its
// rate.
func showRate(records bool) progressbar.Option {
	if records {
		return progressbar.OptionShowIts()
	}
	return func(*progressbar.ProgressBar) {}
}

// Add records n more completed bytes or records.
func (b *Bar) Add(n int64) {
	if b == nil {
		return
	}
	now := b.clock.Elapsed()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.waiting += n
	if b.mu.bar == nil || now < b.mu.next {
		return
	}
	_ = b.mu.bar.Add64(b.mu.waiting) // A failure to draw the bar is harmless.
	b.mu.waiting, b.mu.next, b.mu.drawn = 0, now+drawEvery, true
}

// Clear erases the bar permanently, so that a line can be printed in its place.
func (b *Bar) Clear() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.drawn && b.mu.bar != nil {
		_ = b.mu.bar.Clear() // A failure to erase the bar is harmless.
	}
	b.mu.bar = nil
}
