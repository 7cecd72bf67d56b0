package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// SnapshotEvery is how many commands may follow a snapshot before the next one is written. It
// bounds both the log's size and the replay at a start.
const SnapshotEvery = 1000

const snapshotFile = "snapshot"

// StoreOptions configure a Store.
type StoreOptions struct {
	FS     vfs.FS
	Dir    string
	Clock  clock.Clock
	Logger *zap.Logger
	// Replicated is set if a Raft group appends and commits the commands. See replicated.go.
	Replicated bool
	// SnapshotEvery overrides the constant of the same name, if it is not 0.
	SnapshotEvery int
	// AcceptLoss lets a single node go on from its snapshot if the log ends before it.
	AcceptLoss bool
}

// Store holds the local command log and the image that results from it.
type Store struct {
	o     StoreOptions
	image atomic.Pointer[Image] // written under mu, read without a lock

	mu struct {
		// The mutex is held across the fsync of a command. Commands are rare, and must be ordered
		// anyway.
		lockorder.Mutex[lockorder.MetadataStore]
		log *log.Log // constant
		// The image reflects the commands below applied. The snapshot covers the commands below
		// snapshotEnd.
		applied, snapshotEnd batch.Offset
		file                 appliedFile
		failed               error // the first write error; the log's end is unknown after it
	}
}

// OpenStore reads the snapshot, if there is one, and applies the commands that follow it.
func OpenStore(o StoreOptions) (*Store, error) {
	o.SnapshotEvery = cmp.Or(o.SnapshotEvery, SnapshotEvery)
	s := &Store{o: o}
	s.mu.file = appliedFile{fs: o.FS, path: o.FS.PathJoin(o.Dir, AppliedName)}
	if err := o.FS.MkdirAll(o.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("create metadata directory %s: %w", o.Dir, err)
	}
	image, applied, err := s.readSnapshot()
	if err != nil {
		return nil, err
	}
	l, err := log.Open(o.FS.PathJoin(o.Dir, LogName), log.Options{
		FS: o.FS, Clock: o.Clock, Logger: o.Logger, EpochsWithBatches: o.Replicated,
	})
	if err != nil {
		return nil, fmt.Errorf("open metadata log: %w", err)
	}
	s.mu.log = l
	// Sync the commands that a crash left in the page cache before applying them. A command that was
	// applied and then lost in another crash could cause a producer ID to be allocated twice.
	if _, err := l.Flush(); err != nil {
		return nil, errors.Join(fmt.Errorf("flush metadata log: %w", err), l.Close())
	}
	if err := s.recover(image, applied); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return s, nil
}

// recover applies the commands after the snapshot. A replicated store applies only those that it
// had applied before the restart.
func (s *Store) recover(image *Image, snapshotEnd batch.Offset) (err error) {
	l := s.mu.log
	end := l.End()
	if s.o.Replicated {
		if end, err = s.mu.file.read(); err != nil {
			return err
		}
		// After an interrupted snapshot transfer, the log may begin at any offset.
		end = max(end, snapshotEnd)
	}
	switch {
	case s.o.Replicated && end == snapshotEnd:
	case l.Start() > snapshotEnd:
		return fmt.Errorf("%w: the metadata log begins at %d but %s ends at %d; put the original back, "+
			"or restore a backup", ErrCorruptCommand, l.Start(), s.snapshotPath(), snapshotEnd)
	case end < snapshotEnd && s.o.AcceptLoss:
		if end, err = snapshotEnd, l.Reset(snapshotEnd); err != nil {
			return err
		}
	case end < snapshotEnd:
		return fmt.Errorf("%s %w: its log ends before its snapshot", s.o.Dir, ErrOutdated)
	case l.End() < end:
		return fmt.Errorf("%w: the metadata log ends at %d, and was applied up to %d; start this broker"+
			" with an empty data directory", ErrCorruptCommand, l.End(), end)
	}
	if image, err = s.replay(image, snapshotEnd, end, func(*Proposal) {}); err != nil {
		return err
	}
	s.mu.applied, s.mu.snapshotEnd = end, snapshotEnd
	s.image.Store(image)
	return nil
}

func (s *Store) snapshotPath() string { return s.o.FS.PathJoin(s.o.Dir, snapshotFile) }

func (s *Store) readSnapshot() (*Image, batch.Offset, error) {
	path := s.snapshotPath()
	data, err := s.o.FS.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return newImage(), 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read metadata snapshot %s: %w", path, err)
	}
	image, applied, err := decodeImage(data)
	if err != nil {
		return nil, 0, fmt.Errorf("metadata snapshot %s: %w", path, err)
	}
	return image, applied, nil
}

// replay applies the commands in a range of offsets. It calls onApplied for each proposal that
// takes effect.
func (s *Store) replay(
	image *Image, from, to batch.Offset, onApplied func(p *Proposal),
) (_ *Image, err error) {
	if from >= to {
		return image, nil
	}
	err = s.mu.log.Batches(from, to, func(b batch.Batch) error {
		return eachCommand(b, func(offset batch.Offset, text []byte) error {
			if offset < from {
				return nil // The snapshot already covers this command.
			}
			r, err := replayCommand(image, offset, text)
			if err != nil {
				return err
			}
			image = r.image
			switch p := r.command.Proposal; {
			case p != nil && r.conflict == nil:
				onApplied(p)
			case p == nil && r.conflict != nil:
				s.o.Logger.Warn("a metadata command has no effect, because an older version wrote it after "+
					"skipping an earlier one", zap.Int64("offset", int64(offset)), zap.Error(r.conflict))
			}
			return nil
		})
	})
	if err != nil {
		return nil, fmt.Errorf("replay metadata log %s: %w", s.o.FS.PathJoin(s.o.Dir, LogName), err)
	}
	return image, nil
}

// maxCommandBytes bounds one command; the largest is a topic of MaxPartitionsPerTopic partitions.
const maxCommandBytes = 16 << 20

// Image returns the current state.
func (s *Store) Image() *Image { return s.image.Load() }

// End returns the number of commands applied so far.
func (s *Store) End() batch.Offset {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.applied
}

// Propose validates a command, makes it durable, applies it and returns its result. A rejected
// command is not written. After a permanent write error, the store returns ErrClosed.
func (s *Store) Propose(c Command) (Result, error) {
	results, err := s.ProposeAll([]Command{c})
	if err != nil {
		return Result{}, err
	}
	return results[0], results[0].Rejected
}

// ProposeAll proposes several commands with one fsync. They are applied in order, and the rejection
// of one does not affect the others.
func (s *Store) ProposeAll(commands []Command) ([]Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.failed != nil {
		return nil, s.mu.failed
	}
	image := s.image.Load()
	results, accepted := make([]Result, len(commands)), make([]Command, 0, len(commands))
	for i, c := range commands {
		next, r, err := Apply(image, c)
		results[i] = r
		if err != nil {
			results[i] = Result{Rejected: err}
			continue
		}
		image, accepted = next, append(accepted, c)
	}
	if len(accepted) == 0 {
		return results, nil
	}
	if err := s.writeLocked(accepted); err != nil {
		return nil, fmt.Errorf("write metadata command: %w", err)
	}
	s.image.Store(image)
	s.mu.applied = s.mu.log.End()
	if s.mu.applied-s.mu.log.Start() >= batch.Offset(s.o.SnapshotEvery) {
		if err := s.snapshotLocked(); err != nil {
			s.o.Logger.Warn("cannot write the metadata snapshot; the metadata log keeps growing",
				zap.Error(err))
		}
	}
	return results, nil
}

// writeLocked appends the commands, one batch each, and syncs them together. Any error other than
// ErrClosed is transient, and leaves none of the commands on disk. If it is unknown whether they
// are durable, the store closes, because the next start might apply commands that the image in
// memory lacks.
func (s *Store) writeLocked(commands []Command) error {
	var batches []byte
	for _, c := range commands {
		b, err := s.batchOf(c)
		if err != nil {
			return err
		}
		batches = append(batches, b...)
	}
	_, _, appendErr := s.mu.log.Append(batches, 0)
	err := appendErr
	if appendErr == nil || log.IsTransient(appendErr) {
		// Flush even if a full disk rolled the append back, because the rollback must be durable.
		_, err = s.mu.log.Flush()
	}
	if err != nil {
		s.mu.failed = fmt.Errorf("%w after a write error: %w", ErrClosed, err)
		return s.mu.failed
	}
	return appendErr
}

// batchOf encodes a command as a record batch.
func (s *Store) batchOf(c Command) (batch.Batch, error) {
	body, err := c.encode()
	if err != nil {
		return nil, err
	}
	now := clock.ToMs(s.o.Clock.Now())
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	if err := builder.Append(batch.RecordFields{TimestampMs: now, Value: body}); err != nil {
		return nil, err
	}
	return builder.Build(nil)
}

func (s *Store) snapshotLocked() error {
	data, err := encodeImage(s.Image(), s.mu.applied)
	if err != nil {
		return err
	}
	return s.replaceCommandsLocked(data, s.mu.applied)
}

// replaceCommandsLocked writes a snapshot and then drops the commands that it covers. A crash
// between the two steps is harmless, because the replay skips covered commands.
func (s *Store) replaceCommandsLocked(snapshot []byte, end batch.Offset) error {
	if err := s.writeSnapshotLocked(snapshot, end); err != nil {
		return err
	}
	if err := s.mu.log.Roll(); err != nil {
		return err
	}
	return s.mu.log.AdvanceStart(end)
}

func (s *Store) writeSnapshotLocked(snapshot []byte, end batch.Offset) error {
	if err := s.o.FS.WriteFileAtomic(s.snapshotPath(), snapshot); err != nil {
		return fmt.Errorf("write metadata snapshot %s: %w", s.snapshotPath(), err)
	}
	s.mu.snapshotEnd = end
	return nil
}

// Close closes the command log. Proposals are refused from then on.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(s.mu.failed, ErrClosed) {
		return nil
	}
	s.mu.failed = ErrClosed
	return s.mu.log.Close()
}
