package partition

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer"
)

// A partition rejects requests with these errors. Errors from lower packages are passed on wrapped.
var (
	// ErrUnknownPartition means that this node has no such partition.
	ErrUnknownPartition = errors.New("unknown partition")
	// ErrNotLeader means that this node is not the leader of the partition. A batch that was already
	// appended may still be committed by the next leader.
	ErrNotLeader = timer.ErrNotLeader
	// ErrNoTransactionalID means that a request has a transactional batch but no transactional ID.
	ErrNoTransactionalID = errors.New("transactional batch without a transactional id")
	// ErrFencedLeaderEpoch means that the client knows an older leader epoch than this one.
	ErrFencedLeaderEpoch = errors.New("leader epoch is older than the partition's")
	// ErrUnknownLeaderEpoch means that the client knows a newer leader epoch than this node.
	ErrUnknownLeaderEpoch = errors.New("leader epoch is newer than the partition's")
	// ErrOffsetNotAvailable means that a client fetched from a follower above that follower's high
	// watermark.
	ErrOffsetNotAvailable = errors.New("the offset is not available on this replica yet")
	// ErrNotEnoughReplicas means that the ISR is smaller than min.insync.replicas, or that an ID
	// lookup could not reach another Raft group.
	ErrNotEnoughReplicas = errors.New("not enough in-sync replicas")
	// ErrUndeletable means that the topic's cleanup.policy is compact only, which does not allow
	// DeleteRecords.
	ErrUndeletable = errors.New("the topic's cleanup policy does not allow deleting records")
	// ErrTooManyPending means that the partition has reached a limit on pending records.
	ErrTooManyPending = errors.New("too many pending records")
	// ErrMessageIDClaimed means that another producer's open transaction has a record with the same
	// message ID. The outcome of that transaction decides whether the new record is a duplicate.
	ErrMessageIDClaimed = errors.New("a message id is in an open transaction")
	// ErrReleasing means that a committing transaction has more scheduled records than one call can
	// release. The coordinator must retry the commit marker, which resumes the work.
	ErrReleasing = errors.New("the transaction is being committed")
	// ErrNotSettled means that the deliveries below an offset are not yet recorded in the staging
	// log, and so must not be deleted. The error is transient.
	ErrNotSettled = errors.New("deliveries are not settled yet")
	// ErrStorage reports a transient failure, such as a full disk. A partial write has been rolled
	// back, and the client may retry the batch.
	ErrStorage = errors.New("storage is temporarily unavailable")
	// ErrSiblingOffline is the ErrStorage of an operation on IDs while another partition of the topic
	// is offline. Its message has no file path.
	ErrSiblingOffline = fmt.Errorf("%w", ErrStorage)
	// ErrClosed means that the partition or the whole manager is closed.
	ErrClosed = errors.New("partition is closed")
	// ErrOffline is wrapped by OfflineError.
	ErrOffline = errors.New("partition is offline")
)

// OfflineError explains why one partition is out of service while the node keeps running.
type OfflineError struct {
	Partition string // "topic-index"
	Err       error  // the cause, with file and byte position if known
}

// Error says which partition is offline and why.
func (e *OfflineError) Error() string {
	return fmt.Sprintf("partition %s is offline: %v", e.Partition, e.Err)
}

// Unwrap gives both the sentinel and the cause.
func (e *OfflineError) Unwrap() []error { return []error{ErrOffline, e.Err} }

// IsTransient reports whether an error of this package or of package log may go away on a retry.
func IsTransient(err error) bool {
	return log.IsTransient(err) || errors.Is(err, ErrStorage) && !errors.Is(err, log.ErrFailed)
}

// appendError handles a failed log append, and returns the error for the client. A full disk and a
// read error are transient. An error from a closing partition is expected. Corruption takes the
// partition offline. Any other error is fatal to the process. The caller must not hold mu.
func (p *Partition) appendError(err error) error {
	switch {
	case p.closed.Load():
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	case IsTransient(err):
		p.report(err)
		return fmt.Errorf("%w: partition %s: %w", ErrStorage, p.Name(), err)
	case !errors.Is(err, log.ErrFailed) && errors.Is(err, log.ErrCorrupt):
		// The log reads a segment's last block before it appends to it. That read failed, so nothing was
		// written.
		return p.readError(err)
	}
	p.node.OnFailure(err)
	return fmt.Errorf("append to partition %s: %w", p.Name(), err)
}

// report notifies the Raft group of a full disk or of corruption, so that another member becomes
// the leader.
func (p *Partition) report(err error) {
	if p.isReplica() {
		p.group().Report(err)
	}
}

// readError handles a failed read. Corruption takes the partition offline, because a corrupt batch
// is never skipped. An I/O error and a shortage of file descriptors are transient.
func (p *Partition) readError(err error) error {
	if IsTransient(err) {
		return fmt.Errorf("%w: partition %s: %w", ErrStorage, p.Name(), err)
	}
	if errors.Is(err, log.ErrCorrupt) {
		p.goOffline(err)
		return &OfflineError{Partition: p.Name(), Err: err}
	}
	return err
}

// ScheduleError adds the partition's name to an error from its schedule.
func (p *Partition) ScheduleError(err error) error {
	if p.closed.Load() {
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	}
	return fmt.Errorf("schedule of partition %s: %w", p.Name(), err)
}

// lookupError handles a failed lookup in the schedule index. err may be nil.
func (p *Partition) lookupError(err error) error {
	if err == nil {
		return nil
	}
	if log.IsReadError(err) {
		return p.readError(err)
	}
	if !p.closed.Load() {
		p.scheduleFailed(err)
	}
	return p.ScheduleError(err)
}

// operationError handles the failure of an operation that a client requested, as JobFailed does for
// background jobs, and returns the error for the client.
func (p *Partition) operationError(operation string, err error) error {
	switch {
	case p.closed.Load():
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	case errors.Is(err, ErrNotLeader):
		return err
	case IsTransient(err):
		return fmt.Errorf("%w: %s in partition %s: %w", ErrStorage, operation, p.Name(), err)
	}
	p.scheduleFailed(err)
	return fmt.Errorf("%s in partition %s: %w", operation, p.Name(), err)
}

// scheduleFailed handles a permanent error of the schedule. Corrupt or unreadable data takes this
// partition offline. Any other error counts as a failure of the data directory, which is fatal to
// the process.
func (p *Partition) scheduleFailed(err error) {
	if errors.Is(err, log.ErrCorrupt) || errors.Is(err, log.ErrUnreadable) {
		p.goOffline(err)
		return
	}
	if p.closed.Load() {
		return // Errors are expected while the partition closes.
	}
	p.node.OnFailure(fmt.Errorf("schedule of partition %s: %w", p.Name(), err))
}

// JobFailed handles the error of a background job, such as "retention". A transient error is
// logged, and corruption takes the partition offline. Any other error is fatal to the process.
func (p *Partition) JobFailed(operation string, err error) {
	if p.closed.Load() || errors.Is(err, ErrNotLeader) {
		return
	}
	if IsTransient(err) {
		p.Logger().Warn(operation+" failed and will be retried", zap.Error(err))
		return
	}
	p.scheduleFailed(err)
}
