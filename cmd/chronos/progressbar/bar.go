package progressbar

import (
	"io"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// Options say what a bar is about.
type Options struct {
	Screen io.Writer
	Clock  clock.Clock
	What   string // is being done, such as "sending"
	Total  int64  // bytes or records; a bar without a total would say nothing about the end
	Bytes  bool   // Total counts bytes, not records
}

// quickMax is how long a command may take without a bar: one that is gone at once only flickers.
const quickMax = time.Second

// drawEvery is the time between two looks of a bar.
const drawEvery = 100 * time.Millisecond

// Bar shows how much is done. Its methods may be called by any goroutine, and do nothing on nil.
type Bar struct {
	clock clock.Clock

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		bar     *progressbar.ProgressBar // nil once it is cleared
		next    time.Duration            // when it is drawn next, by the time elapsed
		waiting int64                    // not drawn yet
		drawn   bool
	}
}

// New begins to count; the bar comes when the work turns out to be long. It returns nil if there is
// no total.
func New(o Options) *Bar {
	if o.Total <= 0 {
		return nil
	}
	b := &Bar{clock: o.Clock}
	b.mu.next = o.Clock.Elapsed() + quickMax
	b.mu.bar = progressbar.NewOptions64(o.Total,
		progressbar.OptionSetWriter(o.Screen), progressbar.OptionSetDescription(o.What),
		progressbar.OptionShowCount(), progressbar.OptionShowBytes(o.Bytes),
		progressbar.OptionSetPredictTime(true), progressbar.OptionClearOnFinish(),
		progressbar.OptionSetItsString("records"), showRate(!o.Bytes))
	b.mu.bar.StartWithoutRender()
	return b
}

// showRate adds the rate of records. That of bytes comes with them.
func showRate(records bool) progressbar.Option {
	if records {
		return progressbar.OptionShowIts()
	}
	return func(*progressbar.ProgressBar) {}
}

// Add says that so much more is done.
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
	_ = b.mu.bar.Add64(b.mu.waiting) // a bar that cannot be drawn is no reason to stop
	b.mu.waiting, b.mu.next, b.mu.drawn = 0, now+drawEvery, true
}

// Clear takes the bar off the screen for good, so that a line can be printed there.
func (b *Bar) Clear() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.drawn && b.mu.bar != nil {
		_ = b.mu.bar.Clear() // as above
	}
	b.mu.bar = nil
}
