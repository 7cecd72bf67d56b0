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
	// exitCannotRun and exitNotFound are a shell's exit codes for a command that it could not start.
	exitCannotRun, exitNotFound = 126, 127
	// transientGrace is how long the errors of a leader change may persist before the worker logs
	// them.
	transientGrace = 10 * time.Second
	// ambiguousDelivery is the delivery count of a second attempt, and also of a first attempt that
	// was interrupted and repeated.
	ambiguousDelivery = 2
	// limitTimeout is how long the lookup of the delivery limit may delay the next job.
	limitTimeout = time.Second
)

// Options configures a worker. All fields except Count are required.
type Options struct {
	Client       *kgo.Client
	Clock        clock.Clock
	Group, Topic string
	Command      []string // the program, validated by CheckCommand, and its arguments
	Count        int64    // number of deliveries after which the worker stops, or 0 for no limit
	// DeliveryLimit returns the group's delivery limit, or 0 if it cannot find out.
	DeliveryLimit func(context.Context) int
	// Signals stops the worker. The first signal lets the running job finish, and a second one kills
	// it.
	Signals <-chan os.Signal
	// Out and Err receive the command's output. The worker also logs to Err, concurrently with the
	// command.
	Out, Err io.Writer
}

// ErrCannotStart means that the command did not run. Its record was released.
var ErrCannotStart = errors.New("the command cannot be started")

// ErrNoReader means that a command has failed, and that its output goes into a closed pipe.
var ErrNoReader = errors.New("the output pipe of the command is closed")

type worker struct {
	Options
	m          *member
	watchdog   watchdog
	isStopping bool
	lastLogged string // the last logged error while it persists, to avoid repeating it
	// logAt is the time, on the Clock.Elapsed scale, from which transient errors are logged. It is 0
	// while there are no errors.
	logAt time.Duration
	// hasRun is true once the program of any job has started successfully. unstarted is the previous
	// job if a shell could not start its program, and nil otherwise.
	hasRun    bool
	unstarted *job
}

// Run processes jobs until it is signaled or reaches o.Count, and then leaves the group. Once it
// has reached a server, it retries all transient errors. The context applies to the requests; use
// o.Signals for a graceful stop.
func Run(ctx context.Context, o Options) error {
	w := &worker{Options: o, m: newMember(&o)}
	if _, err := w.m.refreshMetadata(ctx); err != nil {
		return err
	}
	defer w.watchdog.stop()
	if err := w.watchdog.idle(); err != nil {
		return fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	err := w.work(ctx)
	if leaveErr := w.m.leave(ctx); leaveErr != nil {
		w.logf("cannot leave the group, which keeps this member until its session timeout: %v", leaveErr)
	}
	return err
}

func (w *worker) logf(format string, args ...any) {
	fmt.Fprintf(w.Err, "chronos: %s\n", output.Graphic(fmt.Sprintf(format, args...)))
}

func (w *worker) work(ctx context.Context) error {
	for done := int64(0); (w.Count == 0 || done < w.Count) && !w.stopsWithin(0); {
		var kafkaErr *kerr.Error
		heartbeatErr := w.m.maybeHeartbeat(ctx)
		if errors.As(heartbeatErr, &kafkaErr) && !kafkaErr.Retriable {
			return heartbeatErr
		}
		j, err := w.m.acquire(ctx)
		if err == nil && w.m.coordinator != nil {
			w.logAt = 0
		}
		switch {
		case j != nil:
			if err := w.runJob(ctx, j); err != nil {
				return err
			}
			done++
		case ctx.Err() != nil:
			return ctx.Err()
		case hasCode(err, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed):
			return err
		case heartbeatErr != nil:
			w.backOff(heartbeatErr)
		case err != nil:
			w.backOff(err)
		case w.m.empty > len(w.m.sessions):
			w.lastLogged = ""
		}
	}
	return nil
}

// backOff logs an error once and waits before the next attempt. The errors that are expected during
// a leader change are logged only if they persist for transientGrace.
func (w *worker) backOff(err error) {
	if hasCode(err, kerr.ShareSessionNotFound, kerr.InvalidShareSessionEpoch) {
		// The session was closed as idle during a job from another broker. The next fetch reopens it.
		return
	}
	isTransient := errors.Is(err, errUnassigned) || hasCode(err, kerr.NotLeaderForPartition,
		kerr.NotCoordinator, kerr.CoordinatorLoadInProgress)
	w.logAt = cmp.Or(w.logAt, w.Clock.Elapsed()+transientGrace)
	if (!isTransient || w.Clock.Elapsed() >= w.logAt) && err.Error() != w.lastLogged {
		w.lastLogged = err.Error()
		w.logf("%v; trying again", err)
	}
	w.stopsWithin(retryBackoff)
}

// stopsWithin waits up to d for a signal, and reports whether the worker is stopping.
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

// runJob runs the command for a record, and acknowledges the record.
func (w *worker) runJob(ctx context.Context, j *job) error {
	if lost := w.confirmLock(ctx, j); lost != nil {
		w.logf("%s: not started, because the lock is lost: %v", j, lost)
		return nil
	}
	guarded := make(chan struct{})
	cmd := w.commandFor(j, guarded)
	if err := cmd.Start(); err != nil {
		w.ackAndLog(ctx, j, kgo.AckRelease, "released", "the command did not start")
		return fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	group := processGroup(cmd.Process.Pid)
	w.guard(group, j.lease)
	close(guarded)
	ended := make(chan struct{})
	// The goroutine ends when the process exits, and supervise waits for that.
	go func() {
		defer close(ended)
		_ = cmd.Wait() // Only the exit code matters, not whether the command read its input.
	}()
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() {
		for w.m.pause(w.m.nextHeartbeat-w.Clock.Elapsed(), ended) {
			_ = w.m.maybeHeartbeat(ctx) // The main loop reports persistent errors.
		}
	})
	lost := w.supervise(ctx, j, group, ended)
	wasKilled := !cmd.ProcessState.Exited()
	if wasKilled {
		group.kill() // Its children must not run concurrently with the next attempt.
	}
	_ = w.watchdog.idle() // The next job tries again, and reports a failure.
	if wasKilled && lost != nil {
		w.logf("%s: killed and not accepted, because the lock is lost: %v", j, lost)
	} else {
		w.report(ctx, j, cmd.ProcessState, lost)
	}
	heartbeats.Wait()
	w.m.isRouted = w.m.isRouted && lost == nil
	return w.checkFatal(j, cmd.ProcessState.ExitCode())
}

// report acknowledges a job according to the exit code of its command.
func (w *worker) report(ctx context.Context, j *job, state *os.ProcessState, lost error) {
	switch state.ExitCode() {
	case 0:
		if lost == nil {
			w.ackAndLog(ctx, j, kgo.AckAccept, "accepted", "")
			return
		}
		// The server may still accept the record. Success does not confirm that, because the server also
		// reports no error for an archived record.
		_ = w.m.acknowledge(ctx, j, kgo.AckAccept)
		w.logf("%s: finished, but probably not accepted, so the record may be redelivered or become a "+
			"dead letter; the lock is lost: %v", j, lost)
	case exitReject:
		w.ackAndLog(ctx, j, kgo.AckReject, "rejected", state.String())
	default:
		w.ackAndLog(ctx, j, kgo.AckRelease, "released", state.String())
	}
}

// checkFatal returns an error if a job failed for a reason unrelated to its record. Continuing
// would use up the delivery attempts of the whole queue. A single record that names a missing
// program must not stop all workers, so exit codes 126 and 127 are fatal only for the first job, or
// for two different records in a row.
func (w *worker) checkFatal(j *job, exitCode int) error {
	last := w.unstarted
	switch w.unstarted = nil; {
	case exitCode != 0 && (hasNoReader(w.Out) || hasNoReader(w.Err)):
		return ErrNoReader
	case exitCode != exitCannotRun && exitCode != exitNotFound:
		w.hasRun = true
	case !w.hasRun || last != nil && (last.Partition != j.Partition || last.Offset != j.Offset):
		return fmt.Errorf(
			"%w: it exited with %d, which a shell returns when it cannot find or run a program",
			ErrCannotStart, exitCode)
	default:
		w.unstarted = j
	}
	return nil
}

// ackAndLog acknowledges a job. It logs the outcome if reason is not empty or the acknowledgement
// fails.
func (w *worker) ackAndLog(
	ctx context.Context, j *job, status kgo.AckStatus, outcome, reason string,
) {
	var kafkaErr *kerr.Error
	switch err := w.m.acknowledge(ctx, j, status); {
	case errors.As(err, &kafkaErr) && !hasCode(err, kerr.RequestTimedOut):
		w.logf("%s: not %s: the acknowledgement was refused, and the record may be redelivered: %v", j,
			outcome, err)
	case err != nil:
		w.logf("%s: perhaps not %s, and the record may be redelivered: %v", j, outcome, err)
	case status == kgo.AckRelease && w.isFinalAttempt(ctx, j):
		w.logf("%s: %s (%s); this was the final attempt", j, outcome, reason)
	case reason != "":
		w.logf("%s: %s (%s)", j, outcome, reason)
	}
}

// isFinalAttempt reports whether a job is known to have reached the group's delivery limit. It
// looks the limit up each time, because an operator can change it.
func (w *worker) isFinalAttempt(ctx context.Context, j *job) bool {
	if j.delivery <= ambiguousDelivery {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	limit := w.DeliveryLimit(ctx)
	return limit > 0 && int(j.delivery) >= limit
}
