package restore

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// A restore that fails with one of these errors has not changed the data.
var (
	// ErrInvalid means that the options are wrong.
	ErrInvalid = errors.New("invalid restore options")
	// ErrNotEmpty means that the directory has files that no restore has written.
	ErrNotEmpty = errors.New("the data directory is not empty")
	// ErrStarted means that a server has run on the directory, or is running.
	ErrStarted = errors.New("a server has started on the data directory")
	// ErrUnknownTopic means that the backup lacks one of Options.Topics.
	ErrUnknownTopic = errors.New("no such topic in the backup")
	// ErrOtherCluster means that the directory was restored from a backup of another cluster.
	ErrOtherCluster = errors.New("the backup belongs to another cluster")
	// ErrOlderBackup means that Follow has found only backups that are older than the directory's.
	ErrOlderBackup = errors.New("the newest backup is older than the data directory")
	// ErrPartial means that the backup lacks a partition that the restore needs.
	ErrPartial = errors.New("the backup is partial")
	// ErrRemoteInUse means that another restore has the same place in remote storage.
	ErrRemoteInUse = errors.New("another restore uses the same part of the remote storage")
	// ErrNoSpace means that the directory's file system is too small for the restore.
	ErrNoSpace = errors.New("not enough free disk space")
)

const (
	workersDefault = 8
	workersMax     = 256
)

// Options configure a restore. A zero field means its default.
type Options struct {
	FS    vfs.FS      // default vfs.OS()
	Clock clock.Clock // default clock.Real()
	// DataDir is created if it does not exist. It is required.
	DataDir string
	// BackupID names the backup. The default is the newest complete one; see backup.Load.
	BackupID string
	// AllowPartial restores the partitions that a partial backup lacks as empty ones.
	AllowPartial bool
	// Lock, if not nil, protects the backup from prunes while it is read. That takes a goroutine.
	Lock *backup.OpenOptions
	// Topics limits the restore to these topics and the internal ones.
	Topics []string
	// NodeID is the ID with which the server will start.
	NodeID int32
	// Peers has the peer address of every broker, including this one. It is empty for a single node.
	Peers map[int32]string
	// Name distinguishes clusters that are restored from the same backup with the same peers.
	Name string
	// Remote is the remote storage of the new server. It gets the records that the source had only in
	// its own. If it is nil, all records go to DataDir, and tiering is turned off.
	Remote objectstore.Store
	// Workers is the number of chunks that are fetched, and held in memory, at once; default 8. With
	// 1, everything happens on the caller's goroutine.
	Workers int
	// OnProgress is told how much has been fetched. Calls do not overlap, and must not block.
	OnProgress func(backup.Progress)
}

func (o *Options) prepare() error {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	o.Workers = cmp.Or(o.Workers, workersDefault)
	switch {
	case o.DataDir == "":
		return fmt.Errorf("%w: give the data directory with --data-dir", ErrInvalid)
	case o.Workers < 1 || o.Workers > workersMax:
		return fmt.Errorf("%w: %d workers; use 1 to %d", ErrInvalid, o.Workers, workersMax)
	case o.NodeID < 0:
		return fmt.Errorf("%w: the node ID %d is negative", ErrInvalid, o.NodeID)
	case len(o.Peers) == 0 && o.Name != "":
		return fmt.Errorf("%w: --name applies only to a cluster; give --peers too", ErrInvalid)
	case len(o.Peers) == 0:
		return nil
	case o.Peers[o.NodeID] == "":
		return fmt.Errorf("%w: --peers does not list broker %d; give this broker's ID with --node-id",
			ErrInvalid, o.NodeID)
	}
	if err := topology.CheckPeers(o.Peers); err != nil {
		return fmt.Errorf("%w: --peers: %w", ErrInvalid, err)
	}
	return nil
}

// Result describes a complete restore.
type Result struct {
	Backup backup.Summary
	// ClusterID is the ID of the restored node or cluster.
	ClusterID string
	// Topics counts the restored topics, including the internal ones.
	Topics int
	// Partitions and Bytes describe the share of this data directory.
	Partitions int
	Bytes      int64
	// RemoteBytes is the size of the further batches of those partitions in remote storage.
	RemoteBytes int64
	// FetchedBytes is the size of the chunks that this run has read from the store.
	FetchedBytes int64
	// IsUpdate is set if the directory had an earlier restore, and IsUnchanged if that was this one.
	IsUpdate    bool
	IsUnchanged bool
	// Notes are sentences for the operator about what differs from the source.
	Notes []string
}
