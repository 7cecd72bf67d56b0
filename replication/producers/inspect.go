package producers

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Info is what DescribeProducers shows of a producer.
type Info struct {
	ID           batch.ProducerID
	Epoch        batch.ProducerEpoch
	LastSequence batch.Sequence // NoSequence if no batch of this epoch has one
	LastMs       clock.UnixMs   // when it was active last
	// CoordinatorEpoch is that of its last marker, -1 if there was none.
	CoordinatorEpoch int32
	// TxnFirst is where its open transaction has begun, NoOffset if none is open.
	TxnFirst batch.Offset
}

// Describe returns all producers, in any order.
func (w *Window) Describe() []Info {
	all := make([]Info, 0, len(w.byID))
	for id, s := range w.byID {
		all = append(all, s.info(id))
	}
	return all
}

func (s *state) info(id batch.ProducerID) Info {
	i := Info{
		ID: id, Epoch: s.epoch, LastSequence: batch.NoSequence, LastMs: s.activeMs,
		CoordinatorEpoch: -1, TxnFirst: batch.NoOffset,
	}
	if n := len(s.entries); n > 0 {
		i.LastSequence = s.entries[n-1].Last
	}
	if s.txn.markerEnd > 0 {
		i.CoordinatorEpoch = s.txn.coordinatorEpoch
	}
	if s.txn.open {
		i.TxnFirst = s.txn.first
	}
	return i
}

// Snapshot is the producer window of a partition as its snapshot file holds it.
type Snapshot struct {
	LogEnd         batch.Offset // LogEnd is the end of the partition log up to which it holds all.
	StagingEnd     batch.Offset
	LastDeliveryMs clock.UnixMs
	// IDsFrom and StagedIDsFrom are the first offsets of both logs that may have message ids which
	// are nowhere else; NoOffset if there is none.
	IDsFrom, StagedIDsFrom batch.Offset
	// AbortedEnd is one past the marker of the last aborted transaction that the transaction index
	// had, 0 if none.
	AbortedEnd batch.Offset
	Producers  []SnapshotProducer // Producers are sorted by id.
}

// SnapshotProducer is one idempotent producer of a snapshot.
type SnapshotProducer struct {
	ID       batch.ProducerID
	Epoch    batch.ProducerEpoch
	ActiveMs clock.UnixMs
	// TxnFirst is where its open transaction has begun, NoOffset if none is open. CoordinatorEpoch is
	// that of its last marker, -1 if there was none.
	TxnFirst         batch.Offset
	CoordinatorEpoch int32
	Batches          []SnapshotBatch // Batches are its last ones, oldest first.
}

// SnapshotBatch is one of the batches by which a duplicate is known.
type SnapshotBatch struct {
	First, Last batch.Sequence
	Staged      bool         // Staged says in which of the two logs it is.
	Base, End   batch.Offset // of that log
	AppendMs    clock.UnixMs
}

// Inspect reads the bytes of a snapshot for who wants to look at them.
func Inspect(data []byte) (Snapshot, error) {
	window, at, err := decodeSnapshot(data)
	if err != nil {
		return Snapshot{}, err
	}
	s := Snapshot{
		LogEnd: at.Ends[progress.Visible], StagingEnd: at.Ends[progress.Staging],
		LastDeliveryMs: at.LastDeliveryMs,
		AbortedEnd:     at.AbortedEnd, IDsFrom: batch.NoOffset, StagedIDsFrom: batch.NoOffset,
	}
	if at.IDsFrom[progress.Visible] != NoIDs {
		s.IDsFrom = at.IDsFrom[progress.Visible]
	}
	if at.IDsFrom[progress.Staging] != NoIDs {
		s.StagedIDsFrom = at.IDsFrom[progress.Staging]
	}
	for id, state := range window.byID {
		info := state.info(id)
		p := SnapshotProducer{
			ID: id, Epoch: state.epoch, ActiveMs: state.activeMs,
			TxnFirst: info.TxnFirst, CoordinatorEpoch: info.CoordinatorEpoch,
		}
		for _, e := range state.entries {
			p.Batches = append(p.Batches, SnapshotBatch{
				First: e.First, Last: e.Last, Staged: e.Kind == progress.Staging, Base: e.Base, End: e.End,
				AppendMs: e.AppendMs,
			})
		}
		s.Producers = append(s.Producers, p)
	}
	slices.SortFunc(s.Producers, func(a, b SnapshotProducer) int { return cmp.Compare(a.ID, b.ID) })
	return s, nil
}
