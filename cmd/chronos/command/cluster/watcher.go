package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// quietFor is how long a watcher shows nothing at first, and how long polls may fail unnoticed.
	quietFor = time.Second
	// Without a terminal, a watcher prints a line every lineEvery. If the reason for waiting has
	// changed, it prints the line after lineGapMin.
	lineEvery, lineGapMin = 10 * time.Second, 2 * time.Second
	// contactTimeout is how long a watcher tries to find a broker that has current information.
	contactTimeout = 2 * time.Minute
)

// pollBackoff begins low, so that short work ends promptly.
var pollBackoff = task.NewBackoff(50*time.Millisecond, 500*time.Millisecond)

var errStale = errors.New("the broker has no contact with a controller")

// observation is the result of one poll.
type observation struct {
	isOver   bool
	share    float64 // of the work that is done; negative if that is unknown
	text     string
	waitsFor string // the part of text that is worth a new line when it changes
}

// watcher polls the cluster, and shows the progress on standard error.
type watcher struct {
	client *remote.HTTPClient
	clock  clock.Clock
	errOut io.Writer
	screen *progressbar.Status // nil unless a bar fits

	lastLine observation
	lineAt   time.Duration // when lastLine was printed, on the scale of Clock.Elapsed
}

// newWatcher must be called before the work starts, because the work may remove the only broker
// that the user has named.
func newWatcher(cmd *cobra.Command, s *remote.Command, c clock.Clock) *watcher {
	w := &watcher{client: s.Client(), clock: c, errOut: cmd.ErrOrStderr()}
	if screen, ok := w.errOut.(*os.File); ok &&
		progressbar.Fits(progressbar.KindOf(os.Stdout), progressbar.KindOf(screen), progressbar.AtEnd) {
		w.screen = &progressbar.Status{Screen: screen}
	}
	w.client.LearnBrokers(cmd.Context())
	return w
}

// watch calls observe until the work is over. After an error of observe, it asks another broker.
// It fails only after a signal or contactTimeout.
func (w *watcher) watch(
	ctx context.Context, observe func(context.Context) (observation, error),
) error {
	if w.screen != nil {
		defer w.screen.Clear()
	}
	began := w.clock.Elapsed()
	seenAt := began
	w.lineAt = began - lineEvery
	for pause := pollBackoff.Min; ; pause = pollBackoff.Next(pause) {
		pollCtx, cancel := context.WithTimeout(ctx, pollTimeout)
		o, err := observe(pollCtx)
		cancel()
		switch now := w.clock.Elapsed(); {
		case err == nil && o.isOver:
			return nil
		case ctx.Err() != nil:
			return errInterrupted
		case err == nil:
			if seenAt = now; now-began >= quietFor {
				w.show(o, now)
			}
		case now-seenAt >= contactTimeout:
			return fmt.Errorf("no broker has reported the progress for %s (%s)",
				flagvalue.ShortDuration(contactTimeout), output.Graphic(usage.OneLine(err)))
		default:
			w.client.LeaveBroker()
			if now-seenAt >= quietFor {
				const text = "waiting: no broker reports the progress at the moment"
				w.show(observation{share: -1, text: text, waitsFor: text}, now)
			}
		}
		if !task.Sleep(w.clock, pause, ctx.Done()) {
			return errInterrupted
		}
	}
}

func (w *watcher) show(o observation, now time.Duration) {
	if w.screen != nil {
		w.screen.Show(o.share, o.text)
		return
	}
	if gap := now - w.lineAt; gap >= lineEvery ||
		gap >= lineGapMin && o.waitsFor != w.lastLine.waitsFor {
		fmt.Fprintln(w.errOut, o.text)
		w.lastLine, w.lineAt = o, now
	}
}
