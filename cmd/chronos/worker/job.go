package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups/ledger"
)

// summaryBytesMax limits Result.Summary, which may quote a malformed response.
const summaryBytesMax = 512

// Handler processes a job. It is called concurrently, and must return soon after ctx ends. That
// happens when the lock is lost, at the timeout, at a second signal, and at a cancellation.
type Handler func(ctx context.Context, j *Job) Result

// Job is one delivery of a record.
type Job struct {
	*kgo.Record
	TopicID  [16]byte
	Delivery int16
	IsFirst  bool // whether the worker has started no job before this one
	// LockEnd holds the time by which the handler must have stopped, on the Clock.Elapsed scale. It
	// has a value when the handler starts, and gets a new one with each renewal.
	LockEnd chan time.Duration
}

// String names the job in messages.
func (j *Job) String() string {
	return fmt.Sprintf("%s-%d offset %d, delivery %d", j.Topic, j.Partition, j.Offset, j.Delivery)
}

// Result is the outcome of a job. Only Status and Fatal apply to an accepted job.
type Result struct {
	Status kgo.AckStatus // accept, release or reject
	// Summary says in a few words what has failed. Output has the ends of what the job has printed or
	// returned. The broker gets both, but the worker logs only the summary.
	Summary string
	Output  Ends
	// RetryAfter is the shortest time before the next attempt.
	RetryAfter time.Duration
	// WasAborted means that the handler gave up because its context had ended, or because LockEnd
	// had passed.
	WasAborted bool
	// IsPutOff makes a release use no attempt, so that the job waits only for RetryAfter.
	// isInterrupted is the same for a job that may have had an effect. A broker that ignores leases
	// sees an ordinary release.
	IsPutOff, isInterrupted bool
	// Outage says whether the next job could fail like this released one. See brake.
	Outage Outage
	// Fatal stops the worker after its running jobs. Run returns it.
	Fatal error
}

func (r *Result) usesNoAttempt() bool { return r.IsPutOff || r.isInterrupted }

// Ends is a writer that keeps the start and the end of a text. Each is as long as the reason of a
// failure can be, so the cut that makes a reason also removes the place where they meet.
type Ends struct{ first, kept []byte }

// Write implements io.Writer.
func (t *Ends) Write(p []byte) (int, error) {
	const size = ledger.FailureBytesMax
	rest := p
	if len(t.first) == 0 {
		rest = bytes.TrimLeft(rest, " \t\r\n")
	}
	n := min(len(rest), size-len(t.first))
	t.first, rest = append(t.first, rest[:n]...), rest[n:]
	last := rest[max(len(rest)-size, 0):]
	old := t.kept[max(len(t.kept)+len(last)-size, 0):]
	t.kept = append(append(t.kept[:0], old...), last...)
	return len(p), nil
}

// String returns the bytes that t has kept.
func (t *Ends) String() string { return string(t.first) + string(t.kept) }

// reason returns the summary and as much of both ends of the output as the broker stores.
func (r *Result) reason() string {
	text := strings.TrimSpace(strings.ToValidUTF8(r.Output.String(), string(utf8.RuneError)))
	if text == "" {
		return r.Summary
	}
	return ledger.CutReason(r.Summary + ": " + text)
}

// phase is how far a job has come.
type phase uint8

const (
	unconfirmed phase = iota // the fetch response was stale, and a renewal must confirm the lock
	running
	finished // the result waits for its acknowledgement, or for the response to that
)

// partition identifies a partition, and recordID a record.
type (
	partition struct {
		topic [16]byte
		index int32
	}
	recordID struct {
		partition
		offset int64
	}
)

// job is the main loop's state of a job. A slot's goroutine uses only Job, timeout, ctx, cancel,
// ended and previous, which do not change while the job runs.
type job struct {
	Job
	timeout  time.Duration // 0 means no limit
	ctx      context.Context
	cancel   context.CancelCauseFunc
	ended    chan struct{} // closed when the handler has returned
	previous chan struct{} // ended of an earlier delivery of the record to this worker, or nil

	from        *session
	leaderEpoch int32 // of the partition, as known at the delivery
	phase       phase
	lease       lease
	hasWarned   bool  // about a failed renewal
	lost        error // why the lock is lost, or nil
	isCancelled bool  // the broker has said that it will not retry the job
	isVoid      bool  // no acknowledgement may be sent; see rule 3 in the package comment
	// isAlone means that the job shares no request with another job of its partition. A broker refuses
	// all acknowledgements of a partition if one is for a lost lock, and does not tell which.
	isAlone bool

	request  *request      // in flight with an acknowledgement of the job, or nil
	sendAt   time.Duration // the earliest time to repeat that acknowledgement
	isLeased bool          // whether the lock outlasts its leader; see move.go

	isAdrift bool // whether the lock outlasts the session
	// isInDoubt means that a broker may have applied the result without saying so.
	isInDoubt bool

	result  Result
	reason  string
	isFinal bool // whether the attempt is known to be the final one
	isLate  bool // whether the lock was lost before the acknowledgement was sent
}

func (j *job) id() recordID { return recordID{partition{j.TopicID, j.Partition}, j.Offset} }

var (
	errTimedOut    = errors.New("the job has timed out")
	errInterrupted = errors.New("interrupted by a second signal")
	errCancelled   = errors.New("cancelled")
)

// start hands a job to a slot's goroutine. Rule 1 guarantees room in the channel.
func (w *worker) start(j *job) {
	j.phase, j.IsFirst, w.hasStarted = running, !w.hasStarted, true
	j.ctx, j.cancel = context.WithCancelCause(context.Background())
	j.ended, j.LockEnd = make(chan struct{}), make(chan time.Duration, 1)
	j.LockEnd <- j.lease.end()
	if w.signals > 1 {
		j.cancel(errInterrupted)
	}
	w.starts <- j
}

// serveSlot runs jobs until w.starts is closed.
func (w *worker) serveSlot(ctx context.Context) {
	for j := range w.starts {
		result := w.handle(j)
		isFinal := result.Status == kgo.AckRelease && !result.IsPutOff && w.isFinalAttempt(ctx, j)
		w.post(func() {
			j.isFinal = isFinal
			w.handleResult(j, result)
		})
	}
}

func (w *worker) handle(j *job) Result {
	defer close(j.ended)
	defer j.cancel(nil)
	if j.previous != nil {
		<-j.previous
	}
	if j.timeout > 0 {
		defer w.Clock.AfterFunc(j.timeout, func() { j.cancel(errTimedOut) }).Stop()
	}
	result := w.Handler(j.ctx, &j.Job)
	if result.WasAborted && errors.Is(context.Cause(j.ctx), errTimedOut) {
		result.Summary = "timed out after " + flagvalue.ShortDuration(j.timeout)
	}
	return result
}

// handleResult runs after expireLocks, so j.lost is set if the handler has given up at the end of
// the current lease.
func (w *worker) handleResult(j *job, result Result) {
	w.stop(result.Fatal)
	if result.WasAborted && j.lost != nil {
		w.logf("%s: killed and not accepted, because the lock is lost: %v", j, j.lost)
		w.forget(j)
		return
	}
	if result.WasAborted && j.isCancelled && w.StopsCancelled {
		j.isFinal, result.Summary = false, errCancelled.Error() // That is no sign of an outage.
	} else {
		w.applyBrake(j, &result)
	}
	w.finish(j, result)
}

// noteCancellation applies a broker's notice that a job has been cancelled. j may be nil.
func (w *worker) noteCancellation(j *job) {
	if j == nil || j.phase != running || j.isCancelled {
		return
	}
	j.isCancelled = true
	if w.StopsCancelled {
		j.cancel(errCancelled)
	} else {
		w.logf("%s: cancelled; it may finish, but is not retried", j)
	}
}

// finish queues the acknowledgement of a job.
func (w *worker) finish(j *job, result Result) {
	result.Summary = result.Summary[:min(len(result.Summary), summaryBytesMax)]
	j.phase, j.result = finished, result
	if result.Status != kgo.AckAccept {
		j.reason = result.reason()
	}
	j.from.finished = append(j.from.finished, j)
}

// forget frees the slot of a job.
func (w *worker) forget(j *job) {
	delete(j.from.jobs, j)
	if w.latest[j.id()] == j {
		delete(w.latest, j.id())
	}
}
