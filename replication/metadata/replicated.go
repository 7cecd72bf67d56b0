package metadata

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// In a cluster the command log is one more log of a replica group, and may end in commands that are
// not committed. The image is that of those which are, and never goes back: a broker makes and
// deletes folders by it.

// Found applies the command that makes a cluster of a single node. The store is to be opened again,
// as a replicated one. A crash leaves a single node's log, or one that ends with the command.
func (s *Store) Found(c Found) error {
	if !s.Image().IsCluster() {
		if _, err := s.Propose(Command{Found: &c}); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.snapshotLocked(); err != nil {
		return err
	}
	return s.mu.file.write(s.mu.applied)
}

// Log returns the command log, for the replica group.
func (s *Store) Log() *log.Log { return s.mu.log }

// Append appends a leader's proposal, and returns its size.
func (s *Store) Append(p *Proposal, epoch batch.LeaderEpoch) (bytes int, err error) {
	b, err := s.batchOf(Command{Proposal: p})
	if err == nil {
		_, _, err = s.mu.log.Append(b, epoch)
	}
	return len(b), err
}

// Commit applies the commands below an offset, which are durable, and tells of each proposal that
// counts.
func (s *Store) Commit(end batch.Offset, counts func(p *Proposal)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if end <= s.mu.applied || s.isBlankLocked() {
		return nil
	}
	var taken []*Proposal
	image, err := s.replay(s.Image(), s.mu.applied, end, func(p *Proposal) {
		taken = append(taken, p)
	})
	if err == nil && !mutant.On(mutant.ImageVolatile) {
		err = s.mu.file.write(end)
	}
	if err != nil {
		return fmt.Errorf("commit metadata: %w", err)
	}
	s.mu.applied = end
	for _, p := range taken {
		counts(p)
	}
	s.image.Store(image)
	return nil
}

// Preview returns the image that would result if the commands below an offset were committed.
func (s *Store) Preview(end batch.Offset) (*Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isBlankLocked() {
		return s.Image(), nil
	}
	return s.replay(s.Image(), s.mu.applied, end, func(*Proposal) {})
}

// IsBlank says that the log does not have the commands that follow the image.
func (s *Store) IsBlank() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isBlankLocked()
}

func (s *Store) isBlankLocked() bool { return s.mu.log.Start() > s.mu.applied }

// Snapshot returns the newest one, and the offset up to which it has the commands. It replaces a
// corrupt file by the image in memory.
func (s *Store) Snapshot() (end batch.Offset, data []byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data, err = s.o.FS.ReadFile(s.snapshotPath())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	if _, corruption := checkedJSON(data); corruption != nil {
		s.o.Logger.Warn("the metadata snapshot is corrupt, and is written again; check the disk",
			zap.String("file", s.snapshotPath()), zap.Error(corruption))
		if data, err = encodeImage(s.Image(), s.mu.applied); err == nil {
			err = s.writeSnapshotLocked(data, s.mu.applied)
		}
	}
	return s.mu.snapshotEnd, data, err
}

// Reset empties the log, so that it begins at an offset. The image stays, also through a crash.
func (s *Store) Reset(start batch.Offset) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.applied > s.mu.snapshotEnd {
		data, err := encodeImage(s.Image(), s.mu.applied)
		if err == nil {
			err = s.writeSnapshotLocked(data, s.mu.applied)
		}
		if err != nil {
			return err
		}
	}
	return s.mu.log.Reset(start)
}

// Restore takes another broker's snapshot for the image, if it is newer.
func (s *Store) Restore(data []byte) error {
	image, end, err := decodeImage(data)
	if errors.Is(err, ErrCorruptSnapshot) {
		return fmt.Errorf("%w: %v", log.ErrBadBatch, err.Error())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || end <= s.mu.applied {
		return err
	}
	if err := s.writeSnapshotLocked(data, end); err != nil {
		return err
	}
	s.mu.applied = end
	s.image.Store(image)
	return nil
}

// Tidy writes a snapshot and drops the commands in it, if there are enough of them. Commands go on
// while it is encoded, which takes seconds for a million partitions.
func (s *Store) Tidy() error {
	s.mu.Lock()
	image, end := s.Image(), s.mu.applied
	isDue := end-s.mu.snapshotEnd >= batch.Offset(s.o.SnapshotEvery)
	s.mu.Unlock()
	if !isDue {
		return nil
	}
	data, err := encodeImage(image, end)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || end <= s.mu.snapshotEnd {
		return err
	}
	return s.replaceCommandsLocked(data, end)
}
