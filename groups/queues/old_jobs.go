package queues

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file names the groups whose oldest jobs make a partition store every cancellation.

func hasTooManyJobs(p *partition.Partition) bool {
	s := p.Schedule()
	return s != nil && p.IsLeader() && !p.IsClosed() && s.HasTooManyJobs()
}

// noteOldJob records the lowest hold on a partition for which hasTooManyJobs is true.
func (m *monitor) noteOldJob(p *partition.Partition, h hold) {
	m.mu.Lock()
	m.mu.oldJobs[p] = h
	m.mu.Unlock()
	m.wakeUp.Notify()
}

// oldJobFinding describes the holds that still have that effect, and forgets the others.
func (m *monitor) oldJobFinding() (f finding) {
	m.mu.Lock()
	noted := maps.Clone(m.mu.oldJobs)
	m.mu.Unlock()
	var cases []string
	for p, h := range noted {
		if hasTooManyJobs(p) {
			cases = append(cases,
				fmt.Sprintf("%s still needs offset %d of %s", groupText(h.Group), h.From, p.Name()))
			continue
		}
		m.mu.Lock()
		delete(m.mu.oldJobs, p)
		m.mu.Unlock()
	}
	slices.Sort(cases)
	for _, text := range cases {
		f.add(text)
	}
	return f
}
