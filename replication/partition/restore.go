package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file derives the state that a restored partition needs besides its logs and its producer
// snapshot. The partition is not open.

// RestoredPosition returns the position with which a Raft group takes over a partition. snapshot is
// the producer snapshot at the ends of the logs, and start is that of the local log.
func RestoredPosition(snapshot []byte, start batch.Offset, remote bounds.Tier) raftgroup.Position {
	at := producers.ResumeReplay(snapshot).Snapshot
	b := bounds.Bounds{Start: start, AppendTimes: at.AppendTimes, Tier: remote}
	if at.TxnStagedFrom != staging.MaxOffset {
		// The offset may be that of an open transaction. Repeating a propagation is harmless.
		b.HasUnpropagated, b.UnpropagatedFrom = true, at.TxnStagedFrom
	}
	return raftgroup.Position{Ends: at.Ends, Bounds: string(b.Append(nil))}
}

// RestoreAborted makes the transaction index in dir match snapshot, the producer snapshot at the
// end of the partition log l. Otherwise the first start would read the whole log to rebuild it.
// previous is a producer snapshot of the same log that the index matches already, or nil.
func RestoreAborted(
	ctx context.Context, fsys vfs.FS, dir string, l *log.Log, previous, snapshot []byte,
) error {
	old, next := producers.ResumeReplay(previous), producers.ResumeReplay(snapshot)
	end := next.Snapshot.AbortedEnd
	if old.Snapshot.AbortedEnd >= end {
		old = next // The index needs no new entries.
	}
	x, err := txnindex.Open(fsys, dir, old.Snapshot.AbortedEnd)
	if err == nil && x.End() < end {
		err = extendAborted(ctx, x, l, old, end)
	}
	if err == nil && x.End() < end && end == l.End() { // See Freeze. This saves a second scan.
		x.Add(txnindex.Txn{Producer: batch.NoProducerID, First: end - 1, Marker: end - 1})
		err = x.Save()
	}
	if err == nil && x.End() != end { // The records of the last aborted transaction have left the log.
		x, err = txnindex.Open(fsys, dir, end)
	}
	if errors.Is(err, txnindex.ErrCorrupt) {
		if x, err = txnindex.Open(fsys, dir, end); errors.Is(err, txnindex.ErrCorrupt) {
			err = x.Rebuild(func(below batch.Offset, add func(txnindex.Txn) error) error {
				return eachAborted(l, l.Start(), below, add, ctx.Err)
			})
		}
	}
	if err == nil {
		err = x.Trim(l.Start())
	}
	if err != nil {
		return fmt.Errorf("write the transaction index in %s: %w", dir, err)
	}
	return nil
}

// extendAborted adds the transactions that were aborted between a producer snapshot and an offset.
func extendAborted(
	ctx context.Context, x *txnindex.Index, l *log.Log, old *producers.Replay, to batch.Offset,
) error {
	known := old.Snapshot.Ends[progress.PartitionLog]
	from := max(slices.Min(append(old.State.OpenTransactions(), known)), l.Start())
	if from >= to {
		return nil
	}
	err := eachAborted(l, from, to, func(t txnindex.Txn) error {
		if t.Marker < known || x.Add(t) < abortedUnsavedMax {
			return nil
		}
		return x.Save()
	}, ctx.Err)
	if err != nil {
		return err
	}
	return x.Save()
}
