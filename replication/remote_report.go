package replication

import (
	"cmp"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// RemoteReport describes both tiers of a partition at its leader. Its JSON is part of the HTTP API.
type RemoteReport struct {
	LocalStart  batch.Offset `json:"local_start"`
	LocalBytes  int64        `json:"local_bytes"`
	RemoteEnd   batch.Offset `json:"remote_end"`
	RemoteBytes int64        `json:"remote_bytes"`
	// tier.Status explains the other fields.
	LagBytes       int64  `json:"upload_lag_bytes"`
	OverdueMs      int64  `json:"upload_overdue_ms"`
	UploadProblem  string `json:"upload_problem,omitempty"`
	CleanupProblem string `json:"cleanup_problem,omitempty"`
	Damage         string `json:"damage,omitempty"`
}

// RemoteReportOf returns nil unless a partition is tiered and this node leads it. It does no I/O.
func (m *Manager) RemoteReportOf(p *partition.Partition) *RemoteReport {
	if p.Remote() == nil || m.broker != nil && !p.IsLeader() {
		return nil
	}
	s, ok := p.RemoteStatus()
	if !ok {
		return nil
	}
	return &RemoteReport{
		LocalStart: p.LocalStart(), LocalBytes: p.DiskBytes(), RemoteEnd: s.Next(), RemoteBytes: s.Bytes,
		LagBytes: s.WaitingBytes, OverdueMs: s.Overdue.Milliseconds(),
		UploadProblem: s.UploadProblem, CleanupProblem: s.CollectProblem, Damage: s.Damage,
	}
}

// RemoteReports returns the reports of a topic's partitions that this node leads, by index.
func (m *Manager) RemoteReports(topic string) map[int32]*RemoteReport {
	all, t := map[int32]*RemoteReport{}, m.Image().Topic(topic)
	for i := int32(0); t != nil && int(i) < len(t.Partitions); i++ {
		if p, err := m.Partition(t.ID, i); err == nil {
			if r := m.RemoteReportOf(p); r != nil {
				all[i] = r
			}
		}
	}
	return all
}

// RemoteProblems returns this node's reports that have a problem, by the name of the partition.
func (m *Manager) RemoteProblems() map[string]*RemoteReport {
	all := map[string]*RemoteReport{}
	for _, p := range m.partitions() {
		if r := m.RemoteReportOf(p); r != nil && r.UploadProblem+r.CleanupProblem+r.Damage != "" {
			all[p.Name()] = r
		}
	}
	return all
}

// RemoteTotals sums up reports. Its JSON is part of the HTTP API.
type RemoteTotals struct {
	RemoteBytes int64 `json:"remote_bytes"`
	LagBytes    int64 `json:"upload_lag_bytes"`
	OverdueMs   int64 `json:"upload_overdue_ms"` // the maximum
}

// Totals returns the totals of r alone, or nil if r is nil.
func (r *RemoteReport) Totals() *RemoteTotals {
	if r == nil {
		return nil
	}
	return &RemoteTotals{r.RemoteBytes, r.LagBytes, r.OverdueMs}
}

// Plus returns the sum of two totals, of which nil means that no partition is tiered.
func (t *RemoteTotals) Plus(o *RemoteTotals) *RemoteTotals {
	if t == nil || o == nil {
		return cmp.Or(t, o)
	}
	return &RemoteTotals{
		t.RemoteBytes + o.RemoteBytes, t.LagBytes + o.LagBytes, max(t.OverdueMs, o.OverdueMs),
	}
}
