package txn

import (
	"cmp"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// Markers writes transaction markers into partitions, those of the offsets topic included.
type Markers interface {
	// Write appends a marker, and the result reports when it is durable. The call may block for
	// seconds if the transaction has scheduled very many records in the partition. It also succeeds if
	// the transaction is not open there, and the marker then fences late batches. The coordinator
	// retries after any error except ErrMarkerRejected. Calls are concurrent, but not for the same
	// transaction.
	Write(tp TopicPartition, m Marker) (coordinator.Pending, error)
}

// Marker is a commit or abort marker.
type Marker struct {
	// Producer identifies the transaction. With KIP-890 its epoch is above that of the transaction's
	// batches. For older clients the epochs are equal.
	Producer Producer `json:"Producer"`
	// CoordinatorEpoch increases with each new leader of the transactional ID's shard.
	CoordinatorEpoch int32 `json:"CoordinatorEpoch"`
	Commit           bool  `json:"Commit"`
	// RaisesEpoch makes the partition reject the marker unless it raises the producer's epoch.
	RaisesEpoch bool `json:"RaisesEpoch"`
}

// WriteMarker writes a marker on behalf of an external caller. It does not change the state of any
// transactional ID.
func (c *Coordinator) WriteMarker(tp TopicPartition, m Marker) (coordinator.Pending, error) {
	return c.o.Markers.Write(tp, m)
}

var markerBackoff = task.NewBackoff(10*time.Millisecond, 5*time.Second)

// writeMarkers writes the markers of a prepared transaction and then completes it. It retries with
// exponential backoff until every partition has accepted or permanently rejected its marker. At
// most one marker per partition is in flight.
func (t *transaction) writeMarkers(left []TopicPartition, staged partitionSet, m Marker) {
	for attempt := 1; ; attempt++ {
		var err error
		if left, err = t.writeMarkersOnce(left, staged, m); err == nil {
			err = t.complete()
		}
		if err == nil {
			return
		}
		t.c.count.markerRetries.Add(1)
		if attempt == markerWarnAttempt {
			t.c.log.Warn("cannot complete the transaction yet; retrying its markers",
				zap.String("transactional id", t.id), zap.Int("partitions", len(left)), zap.Error(err))
		}
		if !t.shard.Sleep(markerBackoff.After(attempt - 1)) {
			return
		}
	}
}

// markerWrite is an in-flight marker, or the error that prevented its write.
type markerWrite struct {
	to      TopicPartition
	pending coordinator.Pending
	err     error
}

// writeMarkersOnce writes a marker to each partition. It returns the partitions to retry and one of
// their errors. It waits first for the partitions with staged batches, because the EndTxn response
// waits only for those.
func (t *transaction) writeMarkersOnce(
	all []TopicPartition, staged partitionSet, m Marker,
) (left []TopicPartition, reason error) {
	var awaited []markerWrite
	others := make([]markerWrite, 0, len(all))
	for _, tp := range all {
		w := markerWrite{to: tp}
		w.pending, w.err = t.c.o.Markers.Write(tp, m)
		if staged.has(tp) {
			awaited = append(awaited, w)
		} else {
			others = append(others, w)
		}
	}
	left, reason = t.awaitStagedMarkers(awaited)
	more, _, err := t.awaitMarkers(others)
	return append(left, more...), cmp.Or(reason, err)
}

// awaitMarkers waits for the writes. It returns the partitions to retry, whether any partition
// permanently rejected its marker, and the last retriable error.
func (t *transaction) awaitMarkers(
	writes []markerWrite,
) (left []TopicPartition, rejected bool, reason error) {
	for _, w := range writes {
		err := w.err
		if err == nil {
			err = t.shard.Outcome(w.pending)
		}
		if errors.Is(err, ErrMarkerRejected) {
			rejected = true
		} else if err != nil {
			left, reason = append(left, w.to), err
		}
	}
	return left, rejected, reason
}

// complete appends the CompleteCommit or CompleteAbort record without waiting for the disk. That is
// safe because later records of this ID follow it in the log, and if it is lost, a restart writes
// the markers again.
func (t *transaction) complete() error {
	return t.shard.Update(func(fx *effects) error {
		next := t.completed(fx.NowMs())
		if err := t.shard.Append(coordinator.Write{
			Records: []coordinator.Record{recordOf(t.id, &next)},
			OnComplete: func(_ *effects, err error) {
				if err != nil {
					t.c.log.Debug(
						"cannot store the completion of a transaction; the next load rewrites its markers",
						zap.String("transactional id", t.id), zap.Error(err))
				}
			},
		}); err != nil {
			return err
		}
		t.metadata, t.writingMarkers = next, false
		t.c.count.ended(next.state)
		t.advance(fx)
		return nil
	})
}
