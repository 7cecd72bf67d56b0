package intake

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// checkpointBytes is how much of a log is appended between two checkpoints. They let the disk work
// during the restore, and bound both the memory for indexes and the scan after a crash.
const checkpointBytes = 64 << 20

// writer writes the directory of one incoming partition. The producer snapshot is its last file, so
// the partition is complete exactly if that exists.
type writer struct {
	o      *DiskOptions
	key    partitionKey
	topic  *metadata.Topic
	dir    string
	ctx    context.Context // ends a completion
	cancel context.CancelFunc

	// turn is a semaphore of size 1. Its holder owns the files and the following fields.
	turn       chan struct{}
	isRetired  bool
	unreported error       // of a completion whose request had ended
	logs       [2]*log.Log // by LogKind; nil if not open
	unsynced   int         // the bytes appended since the last checkpoint began
	checkpoint errgroup.Group
}

// completedEnds returns the end offsets of the partition in dir, if it is complete.
func completedEnds(fsys vfs.FS, dir string) (ends [2]batch.Offset, isComplete bool, _ error) {
	path := fsys.PathJoin(dir, datadir.ProducerSnapshot)
	data, err := fsys.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ends, false, nil
	} else if err != nil {
		return ends, false, err
	}
	if ends, err = endsOf(data); err != nil {
		return ends, false, &log.CorruptError{File: path, Err: err}
	}
	return ends, true, nil
}

func endsOf(snapshot []byte) ([2]batch.Offset, error) {
	s, err := producers.Inspect(snapshot)
	return [2]batch.Offset{progress.PartitionLog: s.LogEnd, progress.Staging: s.StagingEnd}, err
}

// ifComplete is completedEnds, but does not read the disk while a log is open.
func (w *writer) ifComplete() (ends [2]batch.Offset, isComplete bool, _ error) {
	if w.logs != [2]*log.Log{} {
		return ends, false, nil
	}
	ends, isComplete, err := completedEnds(w.o.FS, w.dir)
	if isComplete { // A crash of the process may have come between the rename and its sync.
		err = w.o.FS.SyncDir(w.dir)
	}
	return ends, isComplete, err
}

func (w *writer) makeDir() error {
	if err := w.o.FS.MkdirAll(w.dir, 0o755); err != nil {
		return err
	}
	return w.o.FS.SyncDir(w.o.FS.PathDir(w.dir))
}

// open returns one of the logs. After a crash it has a prefix of the batches that were appended.
func (w *writer) open(kind progress.LogKind) (*log.Log, error) {
	if w.logs[kind] != nil {
		return w.logs[kind], nil
	}
	if err := w.makeDir(); err != nil {
		return nil, err
	}
	dir := w.dir
	o := log.Options{FS: w.o.FS, Clock: w.o.Clock, EpochsWithBatches: true, DirState: log.DirDurable}
	if kind == progress.Staging {
		dir, o.DirState = w.o.FS.PathJoin(w.dir, datadir.Staging), log.DirInDurableParent
	}
	l, err := log.Open(dir, o)
	if err != nil {
		return nil, err
	}
	partition.SetLimits(kind, l, new(w.o.Config(w.topic)))
	w.logs[kind] = l
	return l, nil
}

func (w *writer) closeLogs() error {
	err := w.checkpoint.Wait()
	for kind, l := range w.logs {
		if l != nil {
			err, w.logs[kind] = errors.Join(err, l.Close()), nil
		}
	}
	return err
}

func (w *writer) append(p *Piece, batches []byte) (batch.Offset, error) {
	if ends, isComplete, err := w.ifComplete(); isComplete || err != nil {
		return ends[p.Log], err
	}
	l, err := w.open(p.Log)
	if err == nil && l.Size() == 0 && l.End() != p.First {
		err = l.Reset(p.First)
	}
	if err != nil {
		return 0, err
	}
	if l.End() < p.From {
		return l.End(), nil // In a compacted log, the missing batches would pass for a gap.
	}
	if batches, err = after(batches, l.End()); err != nil || len(batches) == 0 {
		return l.End(), err
	}
	if w.o.Room() < int64(len(batches)) {
		return 0, noSpaceError(w.o.Node)
	}
	if err := w.checkEpochs(batches); err != nil {
		return 0, err
	}
	end, err := l.AppendAsFollower(batches, p.GapsBelow)
	w.unsynced += len(batches)
	if err == nil && w.unsynced >= checkpointBytes {
		w.unsynced, err = 0, w.checkpoint.Wait()
		if err == nil {
			w.checkpoint.Go(l.Checkpoint) // The next checkpoint and closeLogs wait for it.
		}
	}
	return end, err
}

// after returns the batches that begin at or after an offset.
func after(batches []byte, from batch.Offset) ([]byte, error) {
	for len(batches) > 0 {
		b, rest, err := batch.Next(batches)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		if b.BaseOffset() >= from {
			break
		}
		batches = rest
	}
	return batches, nil
}

// checkEpochs rejects a batch that the partition's first leader would take for a later leader's.
func (w *writer) checkEpochs(batches []byte) error {
	for len(batches) > 0 {
		b, rest, err := batch.Next(batches)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		if limit := w.topic.Restore.Epoch; b.LeaderEpoch() >= limit {
			return fmt.Errorf("%w: the batch at offset %d has the leader epoch %d; want less than %d",
				ErrInvalid, b.BaseOffset(), b.LeaderEpoch(), limit)
		}
		batches = rest
	}
	return nil
}

func (w *writer) complete(c *Completion) (Outcome, error) {
	if _, isComplete, err := w.ifComplete(); isComplete || err != nil {
		return Complete, err
	}
	ends, err := endsOf(c.Producers)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	starts := [2]batch.Offset{progress.PartitionLog: c.Start, progress.Staging: c.StagingStart}
	for kind, end := range ends {
		if kind == int(progress.Staging) && end == 0 {
			continue // The partition has no staging log.
		}
		l, err := w.open(progress.LogKind(kind))
		switch {
		case err != nil:
			return "", err
		case l.End() < end:
			return Behind, nil
		case l.End() > end || starts[kind] < 0 || starts[kind] > end:
			return "", fmt.Errorf("%w: log %d of partition %d ends at offset %d, and cannot have %d to %d",
				ErrInvalid, kind, c.Index, l.End(), starts[kind], end)
		}
	}
	return Complete, w.finish(starts, c.Producers)
}

// finish writes what a partition needs besides its batches.
func (w *writer) finish(starts [2]batch.Offset, snapshot []byte) error {
	err := w.checkpoint.Wait()
	for kind, l := range w.logs {
		if l != nil && err == nil {
			err = l.AdvanceStart(starts[kind])
		}
	}
	if err == nil {
		err = partition.RestoreAborted(w.ctx, w.o.FS, w.dir, w.logs[progress.PartitionLog], nil, snapshot)
	}
	if err = errors.Join(err, w.closeLogs()); err != nil {
		return err
	}
	return w.o.FS.WriteFileAtomic(w.o.FS.PathJoin(w.dir, datadir.ProducerSnapshot), snapshot)
}
