package partition

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer"
)

// Refusals of a partition. Those of the packages below pass through wrapped.
var (
	// ErrUnknownPartition means that the topic has no partition of that index here.
	ErrUnknownPartition = errors.New("unknown partition")
	// ErrNotLeader means that another member of the partition's group leads, or none does. What was
	// appended before may be committed all the same.
	ErrNotLeader = timer.ErrNotLeader
	// ErrNoTransactionalID means that a request with a transactional batch names no transactional id.
	ErrNoTransactionalID = errors.New("transactional batch without a transactional id")
	// ErrFencedLeaderEpoch means that the client knows an older leader epoch than this one.
	ErrFencedLeaderEpoch = errors.New("leader epoch is older than the partition's")
	// ErrUnknownLeaderEpoch means that the client knows a newer leader epoch than this node.
	ErrUnknownLeaderEpoch = errors.New("leader epoch is newer than the partition's")
	// ErrNotHereYet means that a follower is asked for an offset of whose commit it has not heard.
	ErrNotHereYet = errors.New("the offset is not at this replica yet")
	// ErrNotEnoughReplicas means that fewer replicas are in sync than the topic wants.
	ErrNotEnoughReplicas = errors.New("not enough in-sync replicas")
	// ErrUndeletable means that the topic is compacted and nothing else: its records go only when
	// newer ones replace them.
	ErrUndeletable = errors.New("the topic's policy does not delete records")
	// ErrTooManyPending means that as many records wait in the partition as the topic lets.
	ErrTooManyPending = errors.New("too many records wait")
	// ErrMessageIDClaimed means that a record with the same message id is in another producer's open
	// transaction: whether the new one is a duplicate is known when that ends.
	ErrMessageIDClaimed = errors.New("a message id is in an open transaction")
	// ErrReleasing means that a transaction has more records for later than are staged in one go. The
	// marker that commits it is to be repeated, and goes on from there.
	ErrReleasing = errors.New("the transaction is being committed")
	// ErrNotSettled means that deliveries below an offset are not settled yet. It passes.
	ErrNotSettled = errors.New("deliveries are not settled yet")
	// ErrStorage means that the disk refused a write in a way that may pass, such as being full.
	// The batch was cut off again and may be sent again.
	ErrStorage = errors.New("storage cannot take the batch now")
	// ErrClosed means that the partition or the whole manager is closed.
	ErrClosed = errors.New("partition is closed")
	// ErrOffline is wrapped by OfflineError.
	ErrOffline = errors.New("partition is offline")
)

// OfflineError says why one partition is not served while the rest of the node is.
type OfflineError struct {
	Partition string // topic name and index, for a person
	Err       error  // names file and position where there is one
}

// Error says which partition is offline and why.
func (e *OfflineError) Error() string {
	return fmt.Sprintf("partition %s is offline: %v", e.Partition, e.Err)
}

// Unwrap gives both the sentinel and the cause.
func (e *OfflineError) Unwrap() []error { return []error{ErrOffline, e.Err} }

// IsTransient reports whether an error may go away by itself, as one of the log's or of this
// package's.
func IsTransient(err error) bool {
	return log.IsTransient(err) || errors.Is(err, ErrStorage) && !errors.Is(err, log.ErrFailed)
}

// appendError sorts a log's write error: a full disk and a read error pass, a partition that is
// being closed is no fault at all, corruption takes the partition offline, and anything else ends
// the process.
func (p *Partition) appendError(err error) error {
	switch {
	case p.closed.Load():
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	case IsTransient(err):
		p.report(err)
		return fmt.Errorf("%w: partition %s: %w", ErrStorage, p.Name(), err)
	case !errors.Is(err, log.ErrFailed) && errors.Is(err, log.ErrCorrupt):
		// A segment's last block is read before it is carried on; nothing was written.
		return p.readError(err)
	}
	p.node.OnFailure(err)
	return fmt.Errorf("append to partition %s: %w", p.Name(), err)
}

// report tells the partition's group of a full disk or of damage, so that another member leads.
func (p *Partition) report(err error) {
	if p.isReplica() {
		p.group.Report(err)
	}
}

// readError takes a partition offline in which a read found corruption: a corrupt batch is never
// skipped. A read error and a lack of file descriptors are transient.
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

// ScheduleError says which partition's schedule could not be read.
func (p *Partition) ScheduleError(err error) error {
	if p.closed.Load() {
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	}
	return fmt.Errorf("schedule of partition %s: %w", p.Name(), err)
}

// askFailed sorts the error of a look into the index.
func (p *Partition) askFailed(err error) error {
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

// workFailed sorts an error as JobFailed does: a full disk passes, anything else has its
// consequences before the client is told.
func (p *Partition) workFailed(what string, err error) error {
	switch {
	case p.closed.Load():
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	case errors.Is(err, ErrNotLeader):
		return err
	case IsTransient(err):
		return fmt.Errorf("%w: %s in partition %s: %w", ErrStorage, what, p.Name(), err)
	}
	p.scheduleFailed(err)
	return fmt.Errorf("%s in partition %s: %w", what, p.Name(), err)
}

// scheduleFailed is the schedule's call when it cannot go on: damage below it, or what the disk
// refuses to read, takes this partition offline, anything else is a fault of the data directory.
func (p *Partition) scheduleFailed(err error) {
	if errors.Is(err, log.ErrCorrupt) || errors.Is(err, log.ErrUnreadable) {
		p.goOffline(err)
		return
	}
	if p.closed.Load() {
		return // Whoever closed it knows why.
	}
	p.node.OnFailure(fmt.Errorf("schedule of partition %s: %w", p.Name(), err))
}

// JobFailed takes the error of a job, such as "retention", that the node has had the partition do.
// A full disk passes, damage takes the partition offline, and what is left is a fault of the data
// directory.
func (p *Partition) JobFailed(what string, err error) {
	if p.closed.Load() || errors.Is(err, ErrNotLeader) {
		return
	}
	if IsTransient(err) {
		p.Logger().Warn(what+" was put off", zap.Error(err))
		return
	}
	p.scheduleFailed(err)
}
