package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// PartitionVerifyOptions configure VerifyPartition.
type PartitionVerifyOptions struct {
	FS vfs.FS
	// OnFinding is called for each problem.
	OnFinding func(f log.Finding)
	// OnBatch is called for each intact batch of both logs in order. Its error ends the call.
	OnBatch func(b log.BatchAt) error
	// OnBytes is called with the bytes of segments that were read since the last call.
	OnBytes func(n int64)
	// Await is passed on as log.VerifyOptions.Await.
	Await func()
	// TierGeneration is the generation of a topic that is known to be tiered, or 0.
	TierGeneration int64
}

// VerifyPartition checks the files of a partition's directory against each other: both logs, the
// staged records, the deliveries and the producer snapshot. It writes nothing and needs no lock. If
// there is a staging log, its summary is the second one.
func VerifyPartition(dir string, o PartitionVerifyOptions) (sums []log.VerifySummary, err error) {
	v := &partitionVerification{o: o, dir: dir}
	// Read the snapshot first, so that it cannot be newer than the logs.
	v.readProducers()
	dirs := []string{dir}
	subdir := o.FS.PathJoin(dir, datadir.Staging)
	_, err = o.FS.Stat(subdir)
	switch {
	case err == nil:
		dirs = append(dirs, subdir)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case v.snapshot.StagingEnd > 0:
		v.report(log.SeverityCorrupt, subdir, 0, fmt.Errorf("the directory is missing, but the producer "+
			"snapshot is at staging offset %d", v.snapshot.StagingEnd))
	}
	for kind, subdir := range dirs {
		sum, err := log.Verify(subdir, log.VerifyOptions{
			FS: o.FS, OnFinding: o.OnFinding, OnBytes: o.OnBytes, Await: o.Await,
			OnBatch: func(b log.BatchAt) error { return v.batch(progress.LogKind(kind), b) },
		})
		if err != nil {
			return sums, fmt.Errorf("verify %s: %w", subdir, err)
		}
		sums = append(sums, sum)
		v.checkSnapshotEnd(progress.LogKind(kind), sum)
	}
	v.checkDelivered(sums)
	v.checkTxnIndex()
	v.checkTier(sums[0])
	return sums, nil
}

// partitionVerification is the state of one call of VerifyPartition.
type partitionVerification struct {
	o        PartitionVerifyOptions
	dir      string
	snapshot producers.Snapshot
	// known holds the snapshot's batches by log and base offset.
	known [2]map[batch.Offset]knownBatch

	delivered   entry.Position // the delivered position with the highest staging offset
	deliveredAt log.BatchAt    // the file and byte position of that delivery
	deliveredIn batch.Offset   // the base offset of its batch
}

// knownBatch is a batch as the producer snapshot knows it.
type knownBatch struct {
	id          batch.ProducerID
	epoch       batch.ProducerEpoch
	first, last batch.Sequence
	end         batch.Offset
}

func (v *partitionVerification) report(g log.Severity, file string, pos int64, err error) {
	if v.o.OnFinding != nil {
		v.o.OnFinding(log.Finding{Severity: g, File: file, Position: pos, Err: err})
	}
}

func (v *partitionVerification) producersPath() string {
	return v.o.FS.PathJoin(v.dir, datadir.ProducerSnapshot)
}

func (v *partitionVerification) readProducers() {
	s, err := Producers(v.o.FS, v.producersPath())
	switch {
	case errors.Is(err, fs.ErrNotExist): // A partition that never had a checkpoint.
		return
	case err != nil:
		v.report(log.SeverityDerived, v.producersPath(), 0, err)
		return
	}
	v.snapshot = s
	v.known = [2]map[batch.Offset]knownBatch{{}, {}}
	for _, p := range s.Producers {
		for _, b := range p.Batches {
			kind := progress.PartitionLog
			if b.Staged {
				kind = progress.Staging
			}
			v.known[kind][b.Base] = knownBatch{p.ID, p.Epoch, b.First, b.Last, b.End}
		}
	}
}

func (v *partitionVerification) batch(kind progress.LogKind, b log.BatchAt) error {
	v.checkProducer(kind, b)
	if err := v.checkContent(kind, b); err != nil {
		v.report(log.SeverityCorrupt, b.File, b.Position, err)
	}
	if v.o.OnBatch == nil {
		return nil
	}
	return v.o.OnBatch(b)
}

// checkProducer compares a batch with the snapshot's entry for its offset. The batch may have an
// older producer epoch than the snapshot.
func (v *partitionVerification) checkProducer(kind progress.LogKind, b log.BatchAt) {
	known, ok := v.known[kind][b.Batch.BaseOffset()]
	if !ok {
		return
	}
	found := knownBatch{
		b.Batch.ProducerID(), b.Batch.ProducerEpoch(), b.Batch.BaseSequence(), b.Batch.LastSequence(),
		b.Batch.LastOffset() + 1,
	}
	found.epoch = min(found.epoch, known.epoch)
	want := known
	want.epoch = found.epoch
	if found != want || b.Batch.ProducerEpoch() > known.epoch {
		v.report(log.SeverityDerived, v.producersPath(), 0, fmt.Errorf("it says that offset %d is from"+
			" producer %d, sequences %d to %d; %s has producer %d, sequences %d to %d at byte %d",
			b.Batch.BaseOffset(), known.id, known.first, known.last, b.File, found.id, found.first,
			found.last, b.Position))
	}
}

// checkContent decodes the data that the server has added to a batch.
func (v *partitionVerification) checkContent(kind progress.LogKind, b log.BatchAt) error {
	if kind == progress.PartitionLog {
		if b.Batch.HasMessageIDs() {
			return validator.EachStoredID(b.Batch, func([]byte) error { return nil })
		}
		if !b.Batch.IsDelivery() {
			return nil
		}
		return staging.EachDelivered(b.Batch, func(d staging.Delivered) error {
			if v.deliveredAt.File == "" || d.Position.Offset > v.delivered.Offset {
				v.delivered, v.deliveredIn = d.Position, b.Batch.BaseOffset()
				v.deliveredAt = log.BatchAt{File: b.File, Position: b.Position}
			}
			return nil
		})
	}
	switch b.Batch.Kind() {
	case batch.KindStaged, batch.KindTransaction:
		if b.Batch.IsControl() {
			_, _, err := batch.ReadMarker(b.Batch)
			return err
		}
		return staging.InspectRecords(b.Batch, func(staging.Record) error { return nil })
	case batch.KindSettlement:
		_, _, err := staging.InspectSettlement(b.Batch)
		return errors.Join(err, checkHistory(b.Batch))
	case batch.KindCommand:
		_, err := staging.ReadCommands(b.Batch)
		return errors.Join(err, checkHistory(b.Batch))
	case batch.KindMessageIDs:
		return dedup.Each(b.Batch, func([]byte, batch.UnixMs) error { return nil })
	default:
		return fmt.Errorf("%w: the batch at offset %d has an unknown kind", log.ErrCorrupt,
			b.Batch.BaseOffset())
	}
}

// checkHistory verifies the history in a command or settlement batch.
func checkHistory(b batch.Batch) error {
	_, err := history.ReadPayload(staging.HistoryOf(b), b.BaseOffset())
	return err
}

// checkSnapshotEnd verifies that the snapshot is not ahead of a log.
func (v *partitionVerification) checkSnapshotEnd(kind progress.LogKind, sum log.VerifySummary) {
	need := v.snapshot.LogEnd
	if kind == progress.Staging {
		need = v.snapshot.StagingEnd
	}
	if need > sum.End && need > v.currentEnd(sum.Dir) {
		v.report(log.SeverityCorrupt, v.producersPath(), 0,
			fmt.Errorf("%w: it refers to offset %d of %s, "+
				"which ends at %d", datadir.ErrInconsistent, need, sum.Dir, sum.End))
	}
}

// checkTxnIndex verifies that the transaction index is complete up to the snapshot.
func (v *partitionVerification) checkTxnIndex() {
	if v.snapshot.AbortedEnd == 0 {
		return
	}
	path := v.o.FS.PathJoin(v.dir, txnindex.Name)
	none := func(txnindex.Txn) error { return nil }
	if err := txnindex.Inspect(v.o.FS, path, v.snapshot.AbortedEnd, none); err != nil {
		v.report(log.SeverityDerived, path, 0, err)
	}
}

// checkDelivered verifies that the staging log reaches the highest delivered position.
func (v *partitionVerification) checkDelivered(sums []log.VerifySummary) {
	if v.deliveredAt.File == "" {
		return
	}
	end := batch.Offset(0)
	if len(sums) > int(progress.Staging) {
		end = sums[progress.Staging].End
	}
	fsys, subdir := v.o.FS, v.o.FS.PathJoin(v.dir, datadir.Staging)
	if v.delivered.Offset >= end && v.delivered.Offset >= v.currentEnd(subdir) {
		// A follower can write a record and its delivery in one group commit, and a crash may keep either
		// without the other.
		if isBroker(fsys, fsys.PathDir(fsys.PathDir(v.dir))) && v.deliveredIn >= v.currentEnd(v.dir) {
			return
		}
		v.report(log.SeverityCorrupt, v.deliveredAt.File, v.deliveredAt.Position,
			fmt.Errorf("%w: position"+
				" %s was delivered, the staging log does not have it", datadir.ErrInconsistent, v.delivered))
	}
}

// currentEnd returns the end of a log according to the commit journal and the recovery-point file.
// The segments may still lack bytes from the journal. The journal is read first, because the
// recovery-point file covers an entry before the journal drops it.
func (v *partitionVerification) currentEnd(subdir string) batch.Offset {
	fsys := v.o.FS
	partition := fsys.PathBase(v.dir)
	name := fsys.PathJoin(datadir.Topics, partition)
	if subdir != v.dir {
		name = fsys.PathJoin(name, datadir.Staging)
	}
	end := batch.Offset(-1)
	commits := fsys.PathJoin(fsys.PathDir(fsys.PathDir(v.dir)), datadir.Journal)
	err := journal.Inspect(fsys, commits, func(r journal.Record) error {
		for _, e := range r.Entries {
			if e.Log == name {
				end = max(end, batch.Offset(e.End))
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		// The end is unknown. Corruption of the journal is reported separately.
		return math.MaxInt64
	}
	if _, unreplayed, err := log.InspectUnreplayed(fsys, subdir); err != nil {
		return math.MaxInt64
	} else {
		end = max(end, unreplayed)
	}
	slots, err := log.InspectRecoveryPoint(fsys, fsys.PathJoin(subdir, log.RecoveryPointName))
	if err != nil {
		return end
	}
	for _, slot := range slots {
		if slot.Newest {
			end = max(end, slot.FlushedEnd)
		}
	}
	return end
}
