package share

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file carries a group's rate limit over to its next coordinator. See rule 18 in
// groups/dispatch/DESIGN.md.

const (
	// skewMs is the most by which the clocks of two leaders differ.
	skewMs = 1000
	// aheadMs is how far a new bound is ahead of the clock. A busy group stores one every second.
	aheadMs = skewMs + 1000
)

// startBound is a time after which no job has started under a rate limit, by any leader's clock.
// Its values are 0 if there is no such job.
type startBound struct {
	current clock.UnixMs
	written clock.UnixMs // what the group's record holds
	durable clock.UnixMs
}

// cover moves the bound past a start.
func (b *startBound) cover(start clock.UnixMs) {
	if b.current < start+skewMs {
		b.current = start + aheadMs
	}
}

// ResumeRate starts the rate limit of a loaded group, with a bucket that was empty at the bound.
// A group that has had no jobs keeps its one token.
func (g *Group) ResumeRate(at consumer.Moment) {
	b, latest := &g.startBound, at.NowMs+aheadMs
	switch {
	case b.durable > 0:
		b.current = min(b.durable, latest) // A clock that was far ahead must not stop the group.
	case g.hasHadJobs():
		b.current = latest // An earlier version, which stored no bound, may just have started a job.
	default:
		return
	}
	idle := time.Duration(max(at.NowMs-b.current, 0)) * time.Millisecond
	g.flow.EmptyAt(at.Now.Add(-idle))
}

func (g *Group) hasHadJobs() bool {
	for _, s := range g.partitions {
		if s.Totals != (Totals{}) || s.Len() > 0 {
			return true
		}
	}
	return false
}

// NeedsStartBound reports whether the response to an exchange, which Exchange has handled, must
// wait for the write of SaveStartBound.
func (g *Group) NeedsStartBound(q *Exchange) bool {
	return q.Flow != nil && q.Flow.Rate > 0 && g.startBound.current != g.startBound.durable
}

// SaveStartBound returns the write that stores the bound.
func (g *Group) SaveStartBound() Write {
	g.startBound.written, g.isStored = g.startBound.current, true
	return Write{Records: []consumer.Record{g.groupRecord()}, startBound: g.startBound.current}
}
