package partition

import (
	"cmp"
	"fmt"
)

// This file decides when runs stand still. A worker must then get no turn either, because it would
// run steps that it cannot commit. See run.AreStops for what is still accepted.

// Both errors are retriable.
var (
	// A wrong time would end a sleep early, or make a signal late.
	errDistrusted = fmt.Errorf("%.0wruns do not change while the server's clock is untrusted; see "+
		"chronos doctor", ErrNotEnoughReplicas)
	errRestoring = fmt.Errorf("%.0wruns can only be cancelled, terminated or deleted until chronos "+
		"restore finish", ErrNotEnoughReplicas)
)

// StandStill reports whether a commit would be refused because of the clock, a restore or the disk.
// It does not block.
func (r *Runs) StandStill() bool { return r.p.checkRunChange(false) != nil }

// checkRunChange returns a retriable error unless runs may change now.
func (p *Partition) checkRunChange(areStops bool) error {
	refusedFrom := recordsRefusedFrom
	if areStops {
		refusedFrom = upkeepRefusedFrom
	}
	return cmp.Or(p.checkRunTime(areStops), p.checkRoom(refusedFrom))
}

// checkRunTime is checkRunChange without the disk, which a producer's retry does not need.
func (p *Partition) checkRunTime(areStops bool) error {
	_, clockEpoch := p.node.Clock.Stamp()
	switch {
	case clockEpoch != 0, !p.node.Clock.TrustsAfter(int(p.postponedFor.Load())):
		return errDistrusted
	case p.isHeld() && !areStops:
		return errRestoring
	}
	return nil
}
