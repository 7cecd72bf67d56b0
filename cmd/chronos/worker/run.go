package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// exitReject is the exit code that rejects a record: EX_DATAERR of sysexits.h.
	exitReject = 65
	// exitCannotRun and exitNotFound are what a shell says of a command that it could not start.
	exitCannotRun, exitNotFound = 126, 127
	// usualMax is how long the errors of a change of leader may last before they are told.
	usualMax = 10 * time.Second
)

// Options say what a worker does. All but Count must be set.
type Options struct {
	Client       *kgo.Client
	Clock        clock.Clock
	Group, Topic string
	Command      []string // has passed CheckCommand
	Count        int64    // of deliveries after which it ends; 0: never
	// Signals end the work: the first after the job that runs, another one at once.
	Signals <-chan os.Signal
	// Out and Err are those of the command. The worker writes to Err too, also meanwhile.
	Out, Err io.Writer
}

// ErrCannotStart means that the command did not run. Its record was released.
var ErrCannotStart = errors.New("the command cannot be started")

// ErrNoReader means that a command has failed, and that its output goes into a closed pipe.
var ErrNoReader = errors.New("nobody reads the output of the command any more")

type worker struct {
	Options
	m          *member
	watchdog   watchdog
	isStopping bool
	trouble    string // that was said last, and is not over
	// tellAt is when usual errors have lasted too long, by the time elapsed; 0 while all is well.
	tellAt time.Duration
	// hasRun says that some job's program could be started, and unstarted is the last job if its
	// program could not.
	hasRun    bool
	unstarted *job
}

// Run works until it is told to end, and leaves the group. Once it has reached a server it outlasts
// whatever may pass. ctx is for the requests; Signals end it in order.
func Run(ctx context.Context, o Options) error {
	w := &worker{Options: o, m: newMember(&o)}
	if _, err := w.m.lookUp(ctx); err != nil {
		return err
	}
	defer w.watchdog.stop()
	if err := w.watchdog.idle(); err != nil {
		return fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	err := w.work(ctx)
	if unleft := w.m.leave(ctx); unleft != nil {
		w.sayf("the group was not left, and keeps this member until its session is over: %v", unleft)
	}
	return err
}

func (w *worker) sayf(format string, args ...any) {
	fmt.Fprintf(w.Err, "chronos: %s\n", output.Graphic(fmt.Sprintf(format, args...)))
}

func (w *worker) work(ctx context.Context) error {
	for done := int64(0); (w.Count == 0 || done < w.Count) && !w.stopsWithin(0); {
		var known *kerr.Error
		unheard := w.m.beat(ctx)
		if errors.As(unheard, &known) && !known.Retriable {
			return unheard
		}
		j, err := w.m.take(ctx)
		if err == nil && w.m.coordinator != nil {
			w.tellAt = 0
		}
		switch {
		case j != nil:
			if err := w.do(ctx, j); err != nil {
				return err
			}
			done++
		case ctx.Err() != nil:
			return ctx.Err()
		case unheard != nil:
			w.bear(unheard)
		case err != nil:
			w.bear(err)
		case w.m.empty > len(w.m.sessions):
			w.trouble = ""
		}
	}
	return nil
}

// bear pauses after an error, and says it once unless it is everyday business and passes.
func (w *worker) bear(err error) {
	if hasCode(err, kerr.ShareSessionNotFound, kerr.InvalidShareSessionEpoch) {
		return // It was closed as idle during a job from another broker, and is opened anew.
	}
	isUsual := errors.Is(err, errUnassigned) || hasCode(err, kerr.NotLeaderForPartition,
		kerr.NotCoordinator, kerr.CoordinatorLoadInProgress)
	w.tellAt = cmp.Or(w.tellAt, w.Clock.Elapsed()+usualMax)
	if (!isUsual || w.Clock.Elapsed() >= w.tellAt) && err.Error() != w.trouble {
		w.trouble = err.Error()
		w.sayf("%v; trying again", err)
	}
	w.stopsWithin(troublePause)
}

// stopsWithin waits so long for a signal, unless one has come.
func (w *worker) stopsWithin(d time.Duration) bool {
	if w.isStopping = w.isStopping || len(w.Signals) > 0; w.isStopping || d == 0 {
		return w.isStopping
	}
	timer := w.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-w.Signals:
		w.isStopping = true
	case <-timer.C():
	}
	return w.isStopping
}

func (j *job) String() string {
	return fmt.Sprintf("%s-%d offset %d, delivery %d", j.Topic, j.Partition, j.Offset, j.delivery)
}

// do runs the command for a record, and acknowledges it.
func (w *worker) do(ctx context.Context, j *job) error {
	if lost := w.confirmLock(ctx, j); lost != nil {
		w.sayf("%s: not started, because the lock is lost: %v", j, lost)
		return nil
	}
	guarded := make(chan struct{})
	cmd := w.commandFor(j, guarded)
	if err := cmd.Start(); err != nil {
		w.settle(ctx, j, kgo.AckRelease, "released", "nothing has run")
		return fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	group := processGroup(cmd.Process.Pid)
	w.guard(group, j.lease)
	close(guarded)
	ended := make(chan struct{})
	// It ends with the process, and supervise waits for that.
	go func() {
		defer close(ended)
		_ = cmd.Wait() // The exit code decides, not whether the value was read.
	}()
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() {
		for w.m.pause(w.m.nextBeat-w.Clock.Elapsed(), ended) {
			_ = w.m.beat(ctx) // work reports an error that lasts.
		}
	})
	lost := w.supervise(ctx, j, group, ended)
	wasKilled := !cmd.ProcessState.Exited()
	if wasKilled {
		group.kill() // Its children must not run beside the next attempt.
	}
	_ = w.watchdog.idle() // The next job tries again, and reports a failure.
	if wasKilled && lost != nil {
		w.sayf("%s: killed and not accepted, because the lock is lost: %v", j, lost)
	} else {
		w.report(ctx, j, cmd.ProcessState, lost)
	}
	heartbeats.Wait()
	w.m.isRouted = w.m.isRouted && lost == nil
	return w.check(j, cmd.ProcessState.ExitCode())
}

// report acknowledges a job according to the exit code of its command.
func (w *worker) report(ctx context.Context, j *job, state *os.ProcessState, lost error) {
	switch state.ExitCode() {
	case 0:
		if lost == nil {
			w.settle(ctx, j, kgo.AckAccept, "accepted", "")
			return
		}
		// The server may still take it. But it also reports no error for a record that is archived.
		_ = w.m.acknowledge(ctx, j, kgo.AckAccept)
		w.sayf("%s: finished, but probably not accepted, so the record may come again or be a dead"+
			" letter; the lock is lost: %v", j, lost)
	case exitReject:
		w.settle(ctx, j, kgo.AckReject, "rejected", state.String())
	default:
		w.settle(ctx, j, kgo.AckRelease, "released", state.String())
	}
}

// check returns an error if a job has failed, and not for its record. To go on would use up the
// deliveries of the whole queue. But one record that names a missing program is not to end all
// workers.
func (w *worker) check(j *job, exitCode int) error {
	last := w.unstarted
	switch w.unstarted = nil; {
	case exitCode != 0 && (hasNoReader(w.Out) || hasNoReader(w.Err)):
		return ErrNoReader
	case exitCode != exitCannotRun && exitCode != exitNotFound:
		w.hasRun = true
	case !w.hasRun || last != nil && (last.Partition != j.Partition || last.Offset != j.Offset):
		return fmt.Errorf("%w: it ends with %d, as a shell does that cannot find or run a program",
			ErrCannotStart, exitCode)
	default:
		w.unstarted = j
	}
	return nil
}

// settle acknowledges, and says so if there is a why, or if it does not count.
func (w *worker) settle(ctx context.Context, j *job, how kgo.AckStatus, what, why string) {
	var known *kerr.Error
	switch err := w.m.acknowledge(ctx, j, how); {
	case errors.As(err, &known) && !hasCode(err, kerr.RequestTimedOut):
		w.sayf("%s: not %s: the acknowledgement was refused, and the record may come again: %v", j,
			what, err)
	case err != nil:
		w.sayf("%s: perhaps not %s, and the record may come again: %v", j, what, err)
	case why != "":
		w.sayf("%s: %s (%s)", j, what, why)
	}
}
