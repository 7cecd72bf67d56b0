package partition

import (
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// This file connects the local partitions of a topic to their recordid.Summary. A summary learns
// only of the IDs that a leader appends, so it is valid for one set of partitions and one
// leadership.

// siblingSummary is the summary for one value of Siblings.parts.
type siblingSummary struct {
	parts *[]*Partition
	ids   *recordid.Summary // nil for a single partition, whose own filters do as well
}

// currentSummary returns the summary of the IDs in the local partitions, or nil.
func (n *Siblings) currentSummary() *recordid.Summary {
	old, parts := n.summary.Load(), n.parts.Load()
	if old != nil && old.parts == parts {
		return old.ids
	}
	if n.all() == nil {
		return nil
	}
	var sources []recordid.Source
	var node *Node
	for _, p := range *parts {
		if p != nil {
			sources, node = append(sources, idSource{p, false}, idSource{p, true}), p.node
		}
	}
	s := &siblingSummary{parts: parts}
	if len(sources) > 2 {
		s.ids = recordid.NewSummary(sources, node.startJob)
	}
	if !n.summary.CompareAndSwap(old, s) {
		return nil
	}
	return s.ids
}

// startJob implements recordid.StartJob.
func (n *Node) startJob(job func(stop <-chan struct{})) {
	if n.Manual {
		job(nil)
	} else {
		n.Jobs.Go(func() { job(n.Jobs.Done()) })
	}
}

// unlock releases the IDs of a batch that may have been appended.
func (n *Siblings) unlock(keys []recordid.Key) {
	if s := n.summary.Load(); s != nil && s.ids != nil {
		s.ids.Add(keys)
	}
	n.locks.Unlock(keys)
}

// forgetIDs is called when a partition's leadership begins or ends. n may be nil.
func (n *Siblings) forgetIDs() {
	if n == nil {
		return
	}
	n.summary.Store(nil)
	if remote := n.Remote(); remote != nil {
		remote.ForgetDirectory()
	}
}

// idSource lists one kind of a partition's IDs.
type idSource struct {
	p             *Partition
	hasMessageIDs bool
}

// ScanIDs implements recordid.Source.
func (s idSource) ScanIDs(from string, limit int) (keys []recordid.Key, next string, ok bool) {
	switch staged := s.p.staging.Load(); {
	case s.p.closed.Load(): // Lookups fail while a partition is offline.
	case !s.p.IsLeader():
		return nil, "", false
	case s.hasMessageIDs:
		ids, next, ok := s.p.ids.ScanIDs(from, limit)
		return recordid.Hashes(ids), next, ok
	case staged != nil:
		return staged.schedule.ScanIDs(from, limit)
	}
	return nil, "", true
}

// CountIDs implements recordid.Source.
func (s idSource) CountIDs() int64 {
	if s.hasMessageIDs {
		stats := s.p.ids.Stats()
		return stats.IDs + int64(stats.Unsaved+s.p.ids.Claimed())
	}
	if staged := s.p.staging.Load(); staged != nil {
		return staged.schedule.CountIDs()
	}
	return 0
}
