package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// These entries exist from the beginning of a restore until a server starts on the directory.
const (
	// Restore is the file that holds a RestoreState.
	Restore = "restore"
	// Downloads is the directory in which an update of a restore collects its new chunks.
	Downloads = "downloads"
	// Uploads is the directory in which a restore notes what it has put into remote storage.
	Uploads = "uploads"
)

// ErrRestoreUnfinished means that a restore into the data directory was interrupted.
var ErrRestoreUnfinished = errors.New("the restore is not complete")

// RestoreState describes a restore on which no server has started.
type RestoreState struct {
	// IsComplete is set if the directory has exactly this backup, and all of it is durable.
	IsComplete bool   `json:"complete"`
	Backup     string `json:"backup"`
	// TakenAt is the time of the backup. It is 0 if an earlier release has written the state.
	TakenAt clock.UnixMs `json:"taken_at_ms,omitempty"`
	// Source is the ID of the cluster that was backed up, and ClusterID that of the restored one.
	Source    string `json:"source_cluster_id"`
	ClusterID string `json:"cluster_id"`
	Node      int32  `json:"node"`
	// Digest identifies the backup together with the options that shape the result.
	Digest string `json:"digest"`
	// Newest is the highest ID of a backup from which the logs may have batches. Later backups have
	// higher IDs, even if the server's clock was set back.
	Newest string `json:"newest"`
	// HasUploaded is set if Uploads describes this backup, and remote storage has all its objects.
	HasUploaded bool `json:"uploaded,omitempty"`
}

// ReadRestore returns the state of the restore in a data directory, or nil if there is none.
func ReadRestore(fsys vfs.FS, dir string) (r *RestoreState, _ error) {
	path := fsys.PathJoin(dir, Restore)
	data, err := fsys.ReadFile(path)
	if err == nil {
		r = &RestoreState{}
		err = json.Unmarshal(data, r)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

// ReadFinishedRestore is like ReadRestore, but fails with ErrRestoreUnfinished unless a server may
// start on the directory.
func ReadFinishedRestore(fsys vfs.FS, dir string) (*RestoreState, error) {
	r, err := ReadRestore(fsys, dir)
	if r != nil && !r.IsComplete {
		return nil, fmt.Errorf("%w: %s has only a part of backup %s; run chronos restore again, which "+
			"continues where it stopped", ErrRestoreUnfinished, dir, r.Backup)
	}
	return r, err
}

// Write durably replaces the file Restore.
func (r *RestoreState) Write(fsys vfs.FS, dir string) error {
	data, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode the state of the restore: %w", err)
	}
	return fsys.WriteFileAtomic(fsys.PathJoin(dir, Restore), append(data, '\n'))
}

// RemoveRestore durably removes the entries of a restore. None changes the directory afterwards.
func RemoveRestore(fsys vfs.FS, dir string) error {
	err := errors.Join(fsys.RemoveAll(fsys.PathJoin(dir, Downloads)),
		fsys.RemoveAll(fsys.PathJoin(dir, Uploads)), fsys.RemoveAll(fsys.PathJoin(dir, Restore)))
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("take over the restored directory %s: %w", dir, err)
	}
	return nil
}
