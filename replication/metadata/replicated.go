package metadata

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
)

// In a cluster a Raft group replicates the command log, so the log may end with uncommitted
// commands. The image reflects only committed commands. It never moves backwards, even across a
// crash, because a broker creates and deletes directories according to it.

// Bootstrap applies the command that turns a single node into a cluster. The caller must then
// reopen the store as a replicated one. After a crash the log either lacks the command or ends with
// it.
func (s *Store) Bootstrap(c Bootstrap) error {
	if !s.Image().IsCluster() {
		if _, err := s.Propose(Command{Bootstrap: &c}); err != nil {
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

// Log returns the command log, for the Raft group to replicate.
func (s *Store) Log() *log.Log { return s.mu.log }

// Append appends a leader's proposal, and returns its size.
func (s *Store) Append(p *Proposal, epoch batch.LeaderEpoch) (bytes int, err error) {
	b, err := s.batchOf(Command{Proposal: p})
	if err == nil {
		_, _, err = s.mu.log.Append(b, epoch)
	}
	return len(b), err
}

// Commit applies the commands below end, which must be durable. It calls onApplied for each
// proposal that takes effect.
func (s *Store) Commit(end batch.Offset, onApplied func(p *Proposal)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if end <= s.mu.applied || s.isBlankLocked() {
		return nil
	}
	var accepted []*Proposal
	image, err := s.replay(s.Image(), s.mu.applied, end, func(p *Proposal) {
		accepted = append(accepted, p)
	})
	if err == nil {
		err = s.mu.file.write(end)
	}
	if err != nil {
		return fmt.Errorf("commit metadata: %w", err)
	}
	s.mu.applied = end
	for _, p := range accepted {
		onApplied(p)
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

// IsBlank reports whether the log lacks the commands that follow the image, so that the store needs
// a snapshot from the leader.
func (s *Store) IsBlank() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isBlankLocked()
}

func (s *Store) isBlankLocked() bool { return s.mu.log.Start() > s.mu.applied }

// Snapshot returns the latest snapshot and the offset that it covers. If the file is corrupt, it is
// rewritten from the image in memory.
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

// Reset empties the log and makes it begin at start. It first saves the image in a snapshot, so
// that a crash cannot lose it.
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

// Restore installs another broker's snapshot, if it is newer than the image.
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

// MaybeSnapshot writes a snapshot and drops the commands that it covers, if enough have
// accumulated. It encodes the snapshot without the lock, because that takes seconds for a million
// partitions.
func (s *Store) MaybeSnapshot() error {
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
