package producers

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Info describes a producer for DescribeProducers.
type Info struct {
	ID           batch.ProducerID
	Epoch        batch.ProducerEpoch
	LastSequence batch.Sequence // NoSequence if no batch of this epoch has one
	LastMs       clock.UnixMs   // the time of the last activity
	// CoordinatorEpoch is the epoch in the producer's last transaction marker, or -1.
	CoordinatorEpoch int32
	// TxnFirst is the first offset of the open transaction, or NoOffset.
	TxnFirst batch.Offset
}

// Describe returns all producers, in any order.
func (ps *State) Describe() []Info {
	all := make([]Info, 0, len(ps.byID))
	for id, s := range ps.byID {
		all = append(all, s.info(id))
	}
	return all
}

func (s *producer) info(id batch.ProducerID) Info {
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

// Snapshot is the decoded content of a producer snapshot file.
type Snapshot struct {
	LogEnd         batch.Offset // the offset of the partition log that the snapshot covers
	StagingEnd     batch.Offset
	LastDeliveryMs clock.UnixMs
	// IDsFrom and StagedIDsFrom are the values of SnapshotInfo.IDsFrom for the two logs, or NoOffset.
	IDsFrom, StagedIDsFrom batch.Offset
	// AbortedEnd is the offset after the last abort marker in the transaction index, or 0.
	AbortedEnd batch.Offset
	Producers  []SnapshotProducer // sorted by ID
}

// SnapshotProducer is one idempotent producer of a snapshot.
type SnapshotProducer struct {
	ID       batch.ProducerID
	Epoch    batch.ProducerEpoch
	ActiveMs clock.UnixMs
	// TxnFirst is the first offset of the open transaction, or NoOffset. CoordinatorEpoch is the epoch
	// in the producer's last transaction marker, or -1.
	TxnFirst         batch.Offset
	CoordinatorEpoch int32
	Batches          []SnapshotBatch // the latest batches, oldest first
}

// SnapshotBatch is a recent batch, which is kept to recognize its retry.
type SnapshotBatch struct {
	First, Last batch.Sequence
	Staged      bool         // the batch is in the staging log
	Base, End   batch.Offset // the offsets in the batch's log
	AppendMs    clock.UnixMs
}

// Inspect decodes a snapshot file for diagnostic tools.
func Inspect(data []byte) (Snapshot, error) {
	ps, at, err := decodeSnapshot(data)
	if err != nil {
		return Snapshot{}, err
	}
	s := Snapshot{
		LogEnd: at.Ends[progress.PartitionLog], StagingEnd: at.Ends[progress.Staging],
		LastDeliveryMs: at.LastDeliveryMs,
		AbortedEnd:     at.AbortedEnd, IDsFrom: batch.NoOffset, StagedIDsFrom: batch.NoOffset,
	}
	if at.IDsFrom[progress.PartitionLog] != NoIDs {
		s.IDsFrom = at.IDsFrom[progress.PartitionLog]
	}
	if at.IDsFrom[progress.Staging] != NoIDs {
		s.StagedIDsFrom = at.IDsFrom[progress.Staging]
	}
	for id, state := range ps.byID {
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
