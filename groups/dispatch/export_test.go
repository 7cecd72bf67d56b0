package dispatch

import "github.com/chronosdb/chronosdb/groups/share"

// LeaveMemory charges all ledger memory except the given bytes, as if other groups used it.
func (d *Dispatcher) LeaveMemory(bytes int64) { d.bytes.Add(ledgerBytesMax - bytes) }

// Bytes returns the memory of all ledgers.
func (d *Dispatcher) Bytes() int64 { return d.bytes.Load() }

// WaitingMax returns how many records an open queue may park with the memory that is left.
func (d *Dispatcher) WaitingMax(groupID string, p share.Partition) int {
	g := d.lock(groupID)
	defer g.unlock()
	q := g.mu.queues[p]
	_ = g.refreshLocked(q, d.now())
	return q.settings.WaitingMax
}
