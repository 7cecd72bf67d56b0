package replication

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// ProducersName is the file in a partition's folder that holds its producer snapshot.
const ProducersName = producerFile

// ProducerSnapshot is the producer window of a partition as its snapshot file holds it.
type ProducerSnapshot struct {
	LogEnd         batch.Offset // LogEnd is the end of the partition log up to which it holds all.
	StagingEnd     batch.Offset
	LastDeliveryMs clock.UnixMs
	// IDsFrom and StagedIDsFrom are the first offsets of both logs that may have message ids which
	// are nowhere else; NoOffset if there is none.
	IDsFrom, StagedIDsFrom batch.Offset
	// AbortedEnd is one past the marker of the last aborted transaction that the transaction index
	// had, 0 if none.
	AbortedEnd batch.Offset
	Producers  []InspectedProducer // Producers are sorted by id.
}

// InspectedProducer is one idempotent producer of a snapshot.
type InspectedProducer struct {
	ID       batch.ProducerID
	Epoch    batch.ProducerEpoch
	ActiveMs clock.UnixMs
	// TxnFirst is where its open transaction has begun, NoOffset if none is open. CoordinatorEpoch is
	// that of its last marker, -1 if there was none.
	TxnFirst         batch.Offset
	CoordinatorEpoch int32
	Batches          []InspectedProducerBatch // Batches are its last ones, oldest first.
}

// InspectedProducerBatch is one of the batches by which a duplicate is known.
type InspectedProducerBatch struct {
	First, Last batch.Sequence
	Staged      bool         // Staged says in which of the two logs it is.
	Base, End   batch.Offset // of that log
	AppendMs    clock.UnixMs
}

// InspectProducers reads a producer snapshot file.
func InspectProducers(fsys vfs.FS, path string) (ProducerSnapshot, error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return ProducerSnapshot{}, err
	}
	s, err := inspectSnapshot(data)
	if err != nil {
		return s, fmt.Errorf("producer snapshot %s: %w", path, err)
	}
	return s, nil
}

// inspectSnapshot reads the bytes of a snapshot for who wants to look at them.
func inspectSnapshot(data []byte) (ProducerSnapshot, error) {
	window, at, err := decodeProducers(data)
	if err != nil {
		return ProducerSnapshot{}, err
	}
	s := ProducerSnapshot{
		LogEnd: at.ends[visible], StagingEnd: at.ends[staging], LastDeliveryMs: at.lastDeliveryMs,
		AbortedEnd: at.abortedEnd, IDsFrom: batch.NoOffset, StagedIDsFrom: batch.NoOffset,
	}
	if at.idsFrom[visible] != noIDs {
		s.IDsFrom = at.idsFrom[visible]
	}
	if at.idsFrom[staging] != noIDs {
		s.StagedIDsFrom = at.idsFrom[staging]
	}
	for id, state := range window.byID {
		info := state.info(id)
		p := InspectedProducer{
			ID: id, Epoch: state.epoch, ActiveMs: state.activeMs,
			TxnFirst: info.TxnFirst, CoordinatorEpoch: info.CoordinatorEpoch,
		}
		for _, e := range state.entries {
			p.Batches = append(p.Batches, InspectedProducerBatch{
				First: e.first, Last: e.last, Staged: e.kind == staging, Base: e.base, End: e.end,
				AppendMs: e.appendMs,
			})
		}
		s.Producers = append(s.Producers, p)
	}
	slices.SortFunc(s.Producers, func(a, b InspectedProducer) int { return cmp.Compare(a.ID, b.ID) })
	return s, nil
}
