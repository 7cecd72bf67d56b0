package txn

import (
	"cmp"
	"errors"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// Markers writes transaction markers into partitions, those of the offsets topic included.
type Markers interface {
	// Write writes a marker, which may take some seconds if the transaction has scheduled very many
	// records there; the outcome says when it is durable. It succeeds also where the transaction is
	// not open: there it refuses what comes late. Any error but ErrMarkerRefused makes the coordinator
	// repeat the marker. Calls come from several goroutines, for one transaction from one at a time.
	Write(tp TopicPartition, m Marker) (coordinator.Pending, error)
}

// Marker says how a transaction ends.
type Marker struct {
	// Producer is whose transaction ends. Its epoch is above that of the transaction's records, but
	// for a client that does not know that epochs rise: then it is the same.
	Producer Producer `json:"Producer"`
	// CoordinatorEpoch rises with each new owner of the transactional id's shard.
	CoordinatorEpoch int32 `json:"CoordinatorEpoch"`
	Commit           bool  `json:"Commit"`
	// RaisesEpoch means that the marker is refused unless its epoch is above the producer's
	RaisesEpoch bool `json:"RaisesEpoch"`
}

// WriteMarker writes a marker that somebody else has decided on. What is known of transactional ids
// does not change.
func (c *Coordinator) WriteMarker(tp TopicPartition, m Marker) (coordinator.Pending, error) {
	return c.o.Markers.Write(tp, m)
}

// mark writes the markers of the decided transaction, again and again with growing pauses, until
// every partition has answered; then the transaction is over. At most one marker for each partition
// is under way.
func (t *transaction) mark(left []TopicPartition, staged partitionSet, m Marker) {
	pause := markRetryMin
	for attempt := 1; ; attempt++ {
		var err error
		if left, err = t.markOnce(left, staged, m); err == nil {
			err = t.complete()
		}
		if err == nil {
			return
		}
		t.c.count.markerRetries.Add(1)
		if attempt == markAttemptsTold {
			t.c.log.Warn("transaction cannot be ended yet; its markers are repeated until it is",
				zap.String("transactional id", t.id), zap.Int("partitions", len(left)), zap.Error(err))
		}
		if !t.shard.Sleep(pause) {
			return
		}
		pause = min(2*pause, markRetryMax)
	}
}

// markerWrite is a marker on its way to a partition, or the error that kept it from being written.
type markerWrite struct {
	to      TopicPartition
	pending coordinator.Pending
	err     error
}

// markOnce writes a marker into each partition and returns those that have not taken it, with the
// last reason. It waits for the staged partitions first, because the commit waits only for them.
func (t *transaction) markOnce(
	all []TopicPartition, staged partitionSet, m Marker,
) (left []TopicPartition, reason error) {
	var awaited []markerWrite
	others := make([]markerWrite, 0, len(all))
	for _, tp := range all {
		w := markerWrite{to: tp}
		if w.pending, w.err = t.c.o.Markers.Write(tp, m); staged.has(tp) {
			awaited = append(awaited, w)
		} else {
			others = append(others, w)
		}
	}
	left, reason = t.markStaged(awaited)
	more, _, err := t.awaitMarkers(others)
	return append(left, more...), cmp.Or(reason, err)
}

// awaitMarkers returns the partitions whose markers must be repeated, with the last reason, and
// whether any partition has refused its marker for good.
func (t *transaction) awaitMarkers(
	writes []markerWrite,
) (left []TopicPartition, refused bool, reason error) {
	for _, w := range writes {
		err := w.err
		if err == nil {
			err = t.shard.Outcome(w.pending)
		}
		if errors.Is(err, ErrMarkerRefused) {
			refused = true
		} else if err != nil {
			left, reason = append(left, w.to), err
		}
	}
	return left, refused, reason
}

// complete stores that the transaction is over, and does not wait for the disk: whatever comes
// later for this transactional id is behind it in the log, and until then a restart writes the
// markers again.
func (t *transaction) complete() error {
	return t.shard.Update(func(fx *effects) error {
		next := t.completed(fx.NowMs())
		if err := t.shard.Append(coordinator.Write{
			Records: []coordinator.Record{recordOf(t.id, &next)},
			Decided: func(_ *effects, err error) {
				if err != nil {
					t.c.log.Debug("the next start ends a transaction again",
						zap.String("transactional id", t.id), zap.Error(err))
				}
			},
		}); err != nil {
			return err
		}
		t.metadata, t.marking = next, false
		t.c.count.ended(next.state)
		t.goOn(fx)
		return nil
	})
}
