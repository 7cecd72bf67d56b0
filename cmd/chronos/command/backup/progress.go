package backup

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup"
)

const (
	// On a terminal, the progress appears after drawAfter, and is redrawn every drawEvery.
	drawAfter, drawEvery = time.Second, 200 * time.Millisecond
	// Without a terminal, a line appears after lineAfter, and then every lineEvery.
	lineAfter, lineEvery = 5 * time.Second, 10 * time.Second
	// leftMax keeps the estimate of a stalled copy from overflowing.
	leftMax = 999 * time.Hour
)

// meter shows progress on standard error. It is safe for concurrent use. Its times are on the scale
// of Clock.Elapsed.
type meter struct {
	clock  clock.Clock
	verb   string // says what has happened to the bytes, such as "copied"
	errOut io.Writer
	screen *progressbar.Status // nil unless a bar fits

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		isRunning bool          // from the first report until end
		began     time.Duration // the time of the first report
		next      time.Duration // the earliest time for another line
	}
}

func newMeter(cmd *cobra.Command, c clock.Clock, verb string) *meter {
	m := &meter{clock: c, verb: verb, errOut: cmd.ErrOrStderr()}
	if screen, ok := m.errOut.(*os.File); ok &&
		progressbar.Fits(progressbar.KindOf(os.Stdout), progressbar.KindOf(screen), progressbar.AtEnd) {
		m.screen = &progressbar.Status{Screen: screen}
	}
	return m
}

// show reports the bytes that are done.
func (m *meter) show(p backup.Progress) {
	m.report(float64(p.Done)/float64(max(p.Total, 1)), func(elapsed time.Duration) string {
		return m.verb + " " + progressText(p, elapsed)
	})
}

// wait reports why the work does not advance.
func (m *meter) wait(cause error) {
	m.report(-1, func(time.Duration) string { return "waiting: " + lineOf(cause) })
}

// report shows a line, unless the work has just begun or the previous line is recent.
func (m *meter) report(share float64, text func(elapsed time.Duration) string) {
	now := m.clock.Elapsed()
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.mu.isRunning:
		m.mu.isRunning, m.mu.began, m.mu.next = true, now, now+lineAfter
		if m.screen != nil {
			m.mu.next = now + drawAfter
		}
	case now < m.mu.next:
	case m.screen != nil:
		m.mu.next = now + drawEvery
		m.screen.Show(share, text(now-m.mu.began))
	default:
		m.mu.next = now + lineEvery
		fmt.Fprintln(m.errOut, text(now-m.mu.began))
	}
}

// end erases the bar. A later report begins a new piece of work.
func (m *meter) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.isRunning && m.screen != nil {
		m.screen.Clear()
	}
	m.mu.isRunning = false
}

func progressText(p backup.Progress, elapsed time.Duration) string {
	text := flagvalue.RoundedSize(p.Done) + " of " + flagvalue.RoundedSize(max(p.Done, p.Total))
	if p.Done <= 0 || p.Done >= p.Total {
		return text
	}
	rate := float64(p.Done) / elapsed.Seconds()
	left := time.Duration(min(float64(p.Total-p.Done)/rate+1, leftMax.Seconds())) * time.Second
	return fmt.Sprintf("%s, %s/s, %s left", text, flagvalue.RoundedSize(int64(rate)),
		flagvalue.ShortDuration(left))
}

// roughly formats how long some work has taken.
func roughly(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return flagvalue.ShortDuration(d.Round(time.Second))
}
