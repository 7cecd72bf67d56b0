package raftgroup

import "github.com/chronosdb/chronosdb/log"

// RaftLog returns the underlying log, so that its files can be verified.
func (g *Group) RaftLog() *log.Log { return g.raftLog.Log }

// RewriteRaftLog asks the member to replace all applied Raft entries with a snapshot in a new
// segment, and to delete the older records. This repairs corruption in those records, because a
// running member works from memory and reads them only at startup.
func (g *Group) RewriteRaftLog() {
	g.mailbox.rewrites.Store(true)
	g.mailbox.signal()
}
