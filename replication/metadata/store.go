package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// SnapshotEvery is how many commands may follow a snapshot before the next one is written. It
// bounds both the log's size and the replay at a start.
const SnapshotEvery = 1000

const snapshotFile = "snapshot"

// StoreOptions say where a Store lives.
type StoreOptions struct {
	FS     vfs.FS
	Dir    string
	Clock  clock.Clock
	Logger *zap.Logger
	// Replicated says that a replica group appends and commits: see replicated.go.
	Replicated bool
	// SnapshotEvery is by default the constant.
	SnapshotEvery int
}

// Store is the local command log with the state that it has led to.
type Store struct {
	o     StoreOptions
	image atomic.Pointer[Image] // stored under mu, loaded by anyone

	mu struct {
		// held across the fsync of a command: commands are rare and ordered
		lockorder.Mutex[lockorder.MetadataStore]
		log *log.Log // constant
		// The image has the commands below applied, and the snapshot those below snapshotEnd.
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
		return nil, fmt.Errorf("make metadata directory %s: %w", o.Dir, err)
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
	// What a crash left unflushed is made durable before it is acted on: a command that was applied
	// and then vanished at the next crash could hand out one producer id twice.
	if _, err := l.Flush(); err != nil {
		return nil, errors.Join(fmt.Errorf("flush metadata log: %w", err), l.Close())
	}
	if err := s.recover(image, applied); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return s, nil
}

// recover applies the commands that follow the snapshot; of a replicated store, those that it had
// applied before.
func (s *Store) recover(image *Image, snapshotEnd batch.Offset) (err error) {
	l := s.mu.log
	end := l.End()
	if s.o.Replicated {
		if end, err = s.mu.file.read(); err != nil {
			return err
		}
		end = max(end, snapshotEnd) // The log of one that was being copied may begin anywhere.
	}
	switch {
	case s.o.Replicated && end == snapshotEnd:
	case l.Start() > snapshotEnd:
		return fmt.Errorf("%w: the metadata log begins at %d but the snapshot ends at %d",
			ErrCorruptCommand, l.Start(), snapshotEnd)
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

// replay applies the commands between two offsets, and tells of each proposal that counts.
func (s *Store) replay(
	image *Image, from, to batch.Offset, counts func(p *Proposal),
) (_ *Image, err error) {
	if from >= to {
		return image, nil
	}
	var unknown error
	err = s.mu.log.Batches(from, to, func(b batch.Batch) error {
		err := eachCommand(b, func(offset batch.Offset, c Command) {
			if offset < from {
				return // A crash between snapshot and truncation leaves commands that it holds.
			}
			// A refusal is as deterministic as a success: it was refused then, too.
			next, _, err := Apply(image, c)
			if image = next; err == nil && c.Proposal != nil {
				counts(c.Proposal)
			}
			if s.o.Replicated && err != nil && !errors.Is(err, ErrOvertaken) {
				unknown = err
			}
		})
		return cmp.Or(err, unknown)
	})
	if err != nil {
		return nil, fmt.Errorf("replay metadata log: %w", err)
	}
	return image, nil
}

func eachCommand(b batch.Batch, apply func(batch.Offset, Command)) error {
	r, err := batch.NewReader(b, maxCommandBytes)
	if err != nil {
		return fmt.Errorf("%w: batch at offset %d: %w", ErrCorruptCommand, b.BaseOffset(), err)
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return fmt.Errorf("%w: batch at offset %d: %w", ErrCorruptCommand, b.BaseOffset(), err)
		}
		if !ok {
			return nil
		}
		c, err := decodeCommand(rec.Value)
		if err != nil {
			return fmt.Errorf("command at offset %d: %w", b.BaseOffset(), err)
		}
		apply(b.BaseOffset()+batch.Offset(rec.OffsetDelta), c)
	}
}

// maxCommandBytes bounds one command; the largest is a topic of MaxPartitionsPerTopic partitions.
const maxCommandBytes = 16 << 20

// Image returns the current state.
func (s *Store) Image() *Image { return s.image.Load() }

// End returns how many commands there were: no two moments with a command in between have the same.
func (s *Store) End() batch.Offset {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.applied
}

// Propose checks a command, makes it durable, applies it and returns what it gave. A refused
// command is never written. A write error is final: the store answers ErrClosed from then on.
func (s *Store) Propose(c Command) (Result, error) {
	results, err := s.ProposeAll([]Command{c})
	if err != nil {
		return Result{}, err
	}
	return results[0], results[0].Refused
}

// ProposeAll is Propose for several commands, which are made durable together. Each is applied to
// what those before it have left, and what one is refused for does not touch the others.
func (s *Store) ProposeAll(commands []Command) ([]Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.failed != nil {
		return nil, s.mu.failed
	}
	image := s.image.Load()
	results, taken := make([]Result, len(commands)), make([]Command, 0, len(commands))
	for i, c := range commands {
		next, r, err := Apply(image, c)
		if results[i] = r; err != nil {
			results[i] = Result{Refused: err}
			continue
		}
		image, taken = next, append(taken, c)
	}
	if len(taken) == 0 {
		return results, nil
	}
	if err := s.writeLocked(taken); err != nil {
		return nil, fmt.Errorf("write metadata command: %w", err)
	}
	s.image.Store(image)
	s.mu.applied = s.mu.log.End()
	if s.mu.applied-s.mu.snapshotEnd >= batch.Offset(s.o.SnapshotEvery) {
		if err := s.snapshotLocked(); err != nil {
			s.o.Logger.Warn("metadata snapshot was not written; the log stays longer", zap.Error(err))
		}
	}
	return results, nil
}

// writeLocked makes commands durable together, each in a batch of its own. An error that is not
// ErrClosed passes, and nothing of them is on the disk. What was appended and is not known to be
// durable may come back at the next start, so the store takes no more: it would know another state.
func (s *Store) writeLocked(commands []Command) error {
	var batches []byte
	for _, c := range commands {
		b, err := s.batchOf(c)
		if err != nil {
			return err
		}
		batches = append(batches, b...)
	}
	_, _, refused := s.mu.log.Append(batches, 0)
	err := refused
	if refused == nil || log.IsTransient(refused) {
		_, err = s.mu.log.Flush() // also if a full disk had it cut off again: the cut must be durable
	}
	if err != nil {
		s.mu.failed = fmt.Errorf("%w after a write error: %w", ErrClosed, err)
		return s.mu.failed
	}
	return refused
}

// batchOf returns a command as it is in the log.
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

// replaceCommandsLocked writes a snapshot and then drops the commands that it holds. The order is
// what a crash between the two needs: commands without a snapshot replay, a snapshot with them
// skips them.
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
