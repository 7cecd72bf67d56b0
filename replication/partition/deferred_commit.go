package partition

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
)

// This file lets the batches of one request share a group commit. If the first batch woke the
// committer, the others would miss its commit, and the request would wait for two.

// deferredCommit holds the committer that a connection has yet to wake, or nil. Overlapping appends
// use it too.
type deferredCommit = atomic.Pointer[log.Committer]

// deferCommit queues the log of a successful attempt without waking the committer, if more batches
// of the request may follow. Any other attempt is followed by a wait, possibly for the commit of an
// earlier batch, so deferCommit starts that commit and returns false.
func (p *Partition) deferCommit(st *appendState, a *attempt) bool {
	o := st.options.Origin
	if o == nil || !st.options.Overlap || p.isReplica() || p.node.FsyncMode != log.Batch {
		return false
	}
	if a.next != stepAnnounce || a.ack == nil {
		if a.next != stepNone {
			o.startCommit()
		}
		return false
	}
	p.participantOf(a.kind).DirtySoon()
	o.deferred.Store(p.node.Committer)
	return true
}

// startCommit starts the commit that the connection's appends have deferred. o may be nil.
func (o *Origin) startCommit() {
	if o == nil {
		return
	}
	if c := o.deferred.Swap(nil); c != nil {
		c.Wake()
	}
}
