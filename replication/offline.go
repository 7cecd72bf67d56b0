package replication

import (
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// OfflinePartitions summarizes the partitions that are offline on a running node.
type OfflinePartitions struct {
	Count int
	// Names holds the first offlineNamesMax partition names, sorted.
	Names []string
	// Shortage counts the partitions that failed to open because disk space or file descriptors ran
	// out. Their files are intact.
	Shortage int
	// Unreadable counts the partitions that failed to open because of a read error. They are retried.
	Unreadable int
}

// offlineNamesMax bounds the length of OfflinePartitions.Names.
const offlineNamesMax = 10

// OfflinePartitions summarizes the offline partitions. It is cheap enough to call every few
// seconds.
func (m *Manager) OfflinePartitions() OfflinePartitions {
	var all OfflinePartitions
	m.mu.RLock()
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.offline == nil {
				continue
			}
			all.Count++
			all.Names = append(all.Names, s.offline.Partition)
			if log.IsReadError(s.offline) {
				all.Unreadable++
			} else if log.IsTransient(s.offline) {
				all.Shortage++
			}
		}
	}
	m.mu.RUnlock()
	slices.Sort(all.Names)
	all.Names = all.Names[:min(len(all.Names), offlineNamesMax)]
	return all
}

// StallTimer returns the timer of the node's disk operations. A broker ticks it. On a single node,
// the owner of the Manager does.
func (m *Manager) StallTimer() *vfs.StallTimer { return vfs.TimerOf(m.o.FS) }

// hasOffline reports whether any partition is offline.
func (m *Manager) hasOffline() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, slots := range m.mu.slots {
		if slices.ContainsFunc(slots, func(s slot) bool { return s.offline != nil }) {
			return true
		}
	}
	return false
}

// takeOffline takes a partition out of service after corruption was found in it.
func (m *Manager) takeOffline(p *partition.Partition) {
	reason := p.Offline()
	if reason == nil {
		return // The partition is healthy, or was closed before it failed.
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, slots := range m.mu.slots {
		for i := range slots {
			if slots[i].partition == p && slots[i].offline == nil {
				m.mu.retired.retire(id, p)
				slots[i].offline = reason
			}
		}
	}
}

// ScrubReport lists the files that are corrupt or unreadable. It is cheap.
func (m *Manager) ScrubReport() scrub.Report { return m.scrubber.Report() }

func (m *Manager) newScrubber() *scrub.Scrubber {
	return scrub.New(scrub.Options{
		FS: m.reads, Dir: m.o.DataDir, Clock: m.o.Clock, Logger: m.o.Logger, Logs: m.openLogs,
		Interval: m.o.ScrubInterval, BytesPerSecond: m.o.ScrubBytesPerSecond,
	})
}

// openLogs returns the metadata log, the Raft logs, and the logs of the partitions in service.
func (m *Manager) openLogs() []*log.Log {
	all := []*log.Log{m.store.Log()}
	if m.broker != nil {
		all = append(all, m.broker.RaftLogs()...)
	}
	for _, p := range m.partitions() {
		all = append(all, p.Replica().Log(progress.PartitionLog), p.Replica().Log(progress.Staging))
	}
	return slices.DeleteFunc(all, func(l *log.Log) bool { return l == nil })
}

// hasBadSector reports whether any file below dir has a permanent read failure.
func (m *Manager) hasBadSector(dir string) bool {
	return slices.ContainsFunc(m.reads.Failures(), func(f scrub.ReadFailure) bool {
		return f.IsPermanent() && strings.HasPrefix(f.Path, dir+"/")
	})
}
