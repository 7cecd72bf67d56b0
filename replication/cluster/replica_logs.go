package cluster

import (
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// logID identifies a log within a Raft group, and is the same on all brokers.
type logID struct {
	Partition raftgroup.PartitionID `json:"Partition"`
	Kind      progress.LogKind      `json:"Kind"`
	IsRaftLog bool                  `json:"-"`
}

// raftLogID identifies the Raft log, whose bytes differ between members.
var raftLogID = logID{IsRaftLog: true}

// replicaLog is one log of a member.
type replicaLog struct {
	log.Stored
	id   logID
	open *log.Log // nil if its partition could not be opened
}

// logsOf returns the logs of the local member of a Raft group, in a fixed order: the Raft log, the
// logs of the open partitions, and the logs of the partitions that are too corrupt to open. Each
// topic partition has a partition log, which consumers read, and may have a staging log, which
// holds scheduled records until they are due.
//
// The runner drives the Raft group, and its host holds the partitions. That host is the struct that
// embeds the runner: a *Member for topic partitions, or the *metadataMember. Only a *Member can
// have unopened partitions.
func (b *Broker) logsOf(id metadata.ReplicaGroupID) (all []replicaLog) {
	r := b.runnerOf(id)
	if r == nil || r.Group() == nil {
		return nil
	}
	add := func(id logID, l *log.Log) {
		if l != nil {
			all = append(all, replicaLog{l.Stored(), id, l})
		}
	}
	add(raftLogID, r.Group().RaftLog())
	for _, number := range r.host.Partitions() {
		if replica := r.host.Replica(number); replica != nil {
			add(logID{Partition: number, Kind: progress.PartitionLog}, replica.Log(progress.PartitionLog))
			add(logID{Partition: number, Kind: progress.Staging}, replica.Log(progress.Staging))
		}
	}
	m, ok := r.host.(*Member)
	if !ok {
		return all
	}
	corrupt, fs := m.unopenedPartitions(), b.disk.FS
	for _, number := range slices.Sorted(maps.Keys(corrupt)) {
		dir := corrupt[number].dir
		staging := fs.PathJoin(dir, datadir.Staging)
		all = append(all,
			replicaLog{log.StoredIn(fs, dir), logID{number, progress.PartitionLog, false}, nil},
			replicaLog{log.StoredIn(fs, staging), logID{number, progress.Staging, false}, nil})
	}
	return all
}

// RaftLogs returns the Raft logs of all open Raft groups.
func (b *Broker) RaftLogs() (all []*log.Log) {
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) { all = append(all, r.Group().RaftLog()) })
	return all
}

// reportReadErrors notifies the members that have unreadable files, so that they avoid leadership.
// All topic partitions share the timer index, which orders scheduled records by due time. A read
// error there affects every Raft group except the metadata.
func (b *Broker) reportReadErrors() {
	failures := b.disk.Scrub.Report().Unreadable
	if len(failures) == 0 {
		return
	}
	fs, dirs := b.disk.FS, map[string]bool{}
	indexDir, indexFailed := fs.PathJoin(b.disk.Dir, datadir.Index), false
	for _, f := range failures {
		if f.Retries > 0 { // A single error is not worth an election.
			dirs[fs.PathDir(f.Path)], indexFailed = true, indexFailed || strings.HasPrefix(f.Path, indexDir)
		}
	}
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		if indexFailed && id != metadata.MetadataGroup ||
			slices.ContainsFunc(b.logsOf(id), func(l replicaLog) bool { return dirs[l.Dir()] }) {
			r.Report(log.ErrUnreadable)
		}
	})
}
