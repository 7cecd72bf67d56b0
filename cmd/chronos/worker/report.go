package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

const (
	// transientGrace is how long the errors of a leader change may persist before the worker logs
	// them.
	transientGrace = 10 * time.Second
	// ambiguousDelivery is the delivery count of a second attempt, and also of a first attempt that
	// was interrupted and repeated.
	ambiguousDelivery = 2
	// limitTimeout is how long the lookup of the delivery limit may delay an acknowledgement.
	limitTimeout = time.Second
)

// These are the sources of errors besides the sessions.
const fromHeartbeats, fromMetadata = "heartbeats", "metadata"

// Logf writes one line of a worker's log.
func Logf(log io.Writer, format string, args ...any) {
	fmt.Fprintf(log, "chronos: %s\n", output.Graphic(fmt.Sprintf(format, args...)))
}

func (w *worker) logf(format string, args ...any) { Logf(w.Log, format, args...) }

// trouble is a series of errors from one source.
type trouble struct {
	since  time.Duration
	logged string // the error that was logged last
}

// noteTrouble takes the outcome of a request that the worker retries, and logs an error once. The
// errors that are expected during a leader change are logged only if they last for transientGrace.
func (w *worker) noteTrouble(source any, err error) {
	if err == nil || w.isStopping() {
		delete(w.troubles, source)
		return
	}
	if w.troubles[source] == nil {
		w.troubles[source] = &trouble{since: w.now}
	}
	own := w.troubles[source]
	isTransient := errors.Is(err, errUnassigned) || hasCode(err, kerr.NotLeaderForPartition,
		kerr.NotCoordinator, kerr.CoordinatorLoadInProgress)
	if isTransient && w.now < own.since+transientGrace {
		return
	}
	isNew := true
	for _, t := range w.troubles {
		isNew = isNew && t.logged != err.Error()
	}
	own.logged = err.Error()
	if isNew {
		w.logf("%v; trying again", err)
	}
}

var outcomes = map[kgo.AckStatus]string{
	kgo.AckAccept: "accepted", kgo.AckRelease: "released", kgo.AckReject: "rejected",
}

// settle ends a job with the outcome of its acknowledgement. It logs all but a confirmed accept.
func (w *worker) settle(j *job, err error) {
	w.forget(j)
	outcome, isAccept := outcomes[j.result.Status], j.result.Status == kgo.AckAccept
	_, isRefused := errors.AsType[*kerr.Error](err)
	if j.result.usesNoAttempt() && j.isLeased {
		outcome = "put off"
	}
	if j.isCancelled && !isAccept {
		outcome = "dropped"
	}
	switch {
	case j.ended == nil: // The job was never started.
	case isAccept && j.isLate:
		// Success does not confirm the accept, because the server also reports no error for an archived
		// record.
		w.logf("%s: finished, but probably not accepted, so the record may be redelivered or become a "+
			"dead letter; the lock is lost: %v", j, j.lost)
	case isRefused && !hasCode(err, kerr.RequestTimedOut) && !j.isInDoubt:
		w.logf("%s: not %s: the acknowledgement was refused, and the record may be redelivered: %v", j,
			outcome, err)
	case err != nil:
		w.logf("%s: perhaps not %s, and the record may be redelivered: %v", j, outcome, err)
	case j.isFinal:
		w.logf("%s: %s (%s); this was the final attempt", j, outcome, j.result.Summary)
	case !isAccept:
		w.logf("%s: %s (%s)", j, outcome, j.result.Summary)
	}
}

// isFinalAttempt reports whether a job is known to have reached the group's delivery limit. It
// looks the limit up each time, because an operator can change it. Jobs that fail together share
// a lookup.
func (w *worker) isFinalAttempt(ctx context.Context, j *job) bool {
	if j.Delivery <= ambiguousDelivery {
		return false
	}
	found, _, _ := w.limitLookup.Do("", func() (any, error) { // The function returns no error.
		ctx, cancel := context.WithTimeout(ctx, limitTimeout)
		defer cancel()
		return w.DeliveryLimit(ctx), nil
	})
	limit := found.(int)
	return limit > 0 && int(j.Delivery) >= limit
}
