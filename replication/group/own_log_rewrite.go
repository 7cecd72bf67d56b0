package group

import "github.com/chronosdb/chronosdb/log"

// OwnLog returns the group's log, for checks of its files.
func (g *Group) OwnLog() *log.Log { return g.own.Log }

// RewriteOwnLog asks the member to replace all marks that it has applied by a state in a new
// segment, and to delete the older records. That rids the Raft log of corrupt ones: it is read only
// by a start.
func (g *Group) RewriteOwnLog() {
	g.intake.rewrites.Store(true)
	g.intake.nudge()
}
