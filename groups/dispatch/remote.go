package dispatch

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file waits for records that are only in remote storage. A fetch leaves them out until they
// have arrived. Commands and a queue's own goroutines wait for them, without a lock.

const (
	// downloadPatience is how long records that are being downloaded still count as ready.
	downloadPatience = time.Second
	// remoteRetry is how long fetches leave remote records out after a failed download.
	remoteRetry = time.Second
	// DownloadWaitMax limits a command's wait for one read. It is below the timeout of an RPC.
	DownloadWaitMax = 3 * time.Second
)

// RemoteError is the error of a Log whose remote storage has not supplied the records, or whose
// index cannot tell yet if they are void. Its text is meant for clients, so it leaves the cause
// out.
type RemoteError struct {
	Cause   error
	IsIndex bool
	// LocalStart is the offset from which reads need no download.
	LocalStart batch.Offset
	// Notify calls wake on another goroutine when the download ends. It is nil after a failure.
	Notify func(wake func()) (stop func() bool)
}

// Error implements error.
func (e *RemoteError) Error() string {
	if e.IsIndex {
		return "the partition's schedule is still catching up; try again, and see /health if this lasts"
	}
	return "remote storage has not supplied the records yet; try again, and see /health if this lasts"
}

// Is makes all such errors match each other in errors.Is.
func (e *RemoteError) Is(target error) bool { return asRemote(target) != nil }

func asRemote(err error) *RemoteError {
	e, _ := errors.AsType[*RemoteError](err)
	return e
}

func isDownloading(err error) bool {
	e := asRemote(err)
	return e != nil && e.Notify != nil
}

// causeOf returns the error to log.
func causeOf(err error) error {
	if e := asRemote(err); e != nil {
		return e.Cause
	}
	return err
}

// AwaitRead repeats read while it needs a download. It returns the last *RemoteError if ctx ends or
// DownloadWaitMax passes first. The downloads go on, so another call gets further.
func (d *Dispatcher) AwaitRead(ctx context.Context, read func() error) error {
	for end := d.now().Running + DownloadWaitMax; ; {
		err := read()
		left := end - d.now().Running
		if !isDownloading(err) || left <= 0 || ctx.Err() != nil || d.ctx.Err() != nil {
			return err
		}
		done := make(chan struct{})
		stop := asRemote(err).Notify(func() { close(done) })
		d.awaitWake(ctx, done, left)
		stop()
	}
}

// awaitOffer is readOffer for a caller that holds no lock, and can wait for a download.
func (g *group) awaitOffer(
	ctx context.Context, q *queue, r readPlan, buffer *[]byte,
) (o ledger.Offer, err error) {
	err = g.d.AwaitRead(ctx, func() (err error) {
		o, err = g.readOffer(q, r, buffer)
		return err
	})
	return o, err
}

// remoteWait is the state of a queue whose fetches have met remote records. Times are monotonic.
type remoteWait struct {
	// While isActive is set, fetches leave out the offsets below localStart.
	isActive   bool
	localStart batch.Offset
	// readyUntil is when those offsets stop counting as ready. One read may take several waits, so
	// only a successful read resets it to 0.
	readyUntil time.Duration
	logAt      time.Duration // earliest time of the next warning
}

// deferRemote makes the fetches of q leave remote records out until a read is worth repeating.
// Members get no error, because it would end their wait for all other partitions.
func (g *group) deferRemote(q *queue, e *RemoteError) {
	g.mu.Lock()
	defer g.unlock()
	w, now := &q.remote, g.d.now().Running
	w.localStart = e.LocalStart
	if w.isActive {
		return
	}
	w.isActive = true
	if w.readyUntil == 0 {
		w.readyUntil = now + downloadPatience
	}
	resume := func() { // It is harmless after the queue is dropped, so nothing stops it.
		g.mu.Lock()
		defer g.unlock()
		w.isActive = false
		q.wake()
	}
	if e.Notify != nil {
		e.Notify(resume)
		return
	}
	w.readyUntil = now
	g.d.o.Clock.AfterFunc(remoteRetry, resume)
	g.warnRemoteLocked(q, e)
}

func (g *group) warnRemoteLocked(q *queue, e *RemoteError) {
	if now := g.d.now().Running; e.Notify == nil && now >= q.remote.logAt {
		q.remote.logAt = now + fullEvery
		g.logger(q).Warn("a share group cannot read its jobs from remote storage; will retry",
			zap.Error(e.Cause))
	}
}

// availableLocally is Ledger.Available during a remoteWait. It lets local records pass the retry of
// a remote one, unless the keys take turns.
func (q *queue) availableLocally(demand ledger.Demand, end batch.Offset) ledger.Availability {
	demand.From = max(demand.From, q.remote.localStart)
	found := q.ledger.Available(&demand, end)
	if found.From < q.remote.localStart || q.ledger.TakesTurns() {
		return ledger.Availability{}
	}
	return found
}

// isHeldByRemote reports whether q has only records that remote storage is slow to supply.
func (q *queue) isHeldByRemote(demand ledger.Demand, at ledger.Moment) bool {
	demand.Records = 1
	return q.remote.isActive && at.Running >= q.remote.readyUntil &&
		q.availableLocally(demand, q.log.End(q.settings.ReadsCommitted)).Records == 0
}
