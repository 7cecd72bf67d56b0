package timer

import "time"

// Bottleneck is the likely reason why a schedule has overdue records.
type Bottleneck int

// If several bottlenecks apply, a Backlog has the last of them.
const (
	BottleneckRate      Bottleneck = iota // more records are due than the node can deliver
	BottleneckIndex                       // producers outrun the index
	BottleneckUnsorted                    // many records have no sorted copy yet
	BottleneckDiskSpace                   // the disk is too full for those copies
	BottleneckCommits                     // uncommitted deliveries use up the schedule's share
	BottleneckRecovery                    // the index is catching up after a start
)

// Backlog describes how far a leader's deliveries are behind.
type Backlog struct {
	// Overdue is the time since the oldest undelivered record fell due. A record that the index
	// lacks counts as due. It is 0 while deliveries are suspended.
	Overdue    time.Duration
	Bottleneck Bottleneck
	Retries    int64 // see Stats.Retries
}

// unsortedPart is the divisor of the pending bytes above which unsorted records explain a backlog.
// The newest records of a busy partition are always unsorted.
const unsortedPart = 10

// Backlog never waits for a step, so it also reports a step that hangs.
func (s *Schedule) Backlog() Backlog {
	b := Backlog{Retries: s.stats.retries.Load()}
	next, now := UnixMs(s.stats.nextDue.Load()), s.wall()
	overdue, unread := now.Sub(min(max(next, 0), now)), s.unappliedFor()
	if max(overdue, unread) == 0 || s.IsPaused() || s.AwaitsInput() || !s.o.ClockTrusted() {
		return b
	}
	b.Overdue = max(overdue, unread)
	isUnsorted := s.unsorted() > s.stats.pendingBytes.Load()/unsortedPart
	switch {
	case s.IsRecovering():
		b.Bottleneck = BottleneckRecovery
	case unread > overdue:
		b.Bottleneck = BottleneckIndex
	case s.shares.flight.Held() >= s.shares.flight.Limit(),
		int(s.stats.inFlight.Load()) > s.shares.entries.Limit()/2: // The window then loads no entries.
		b.Bottleneck = BottleneckCommits
	case isUnsorted && s.o.Resources.isDiskShort.Load():
		b.Bottleneck = BottleneckDiskSpace
	case isUnsorted:
		b.Bottleneck = BottleneckUnsorted
	case s.IsIndexBehind():
		b.Bottleneck = BottleneckIndex
	}
	return b
}

// unappliedFor returns for how long the index has lacked a batch that an earlier call found
// committed.
func (s *Schedule) unappliedFor() time.Duration {
	p, now := &s.progress, s.o.Clock.Elapsed()
	p.Lock()
	defer p.Unlock()
	if p.applied >= p.awaited {
		p.awaited, p.awaitedAt = Offset(s.stagingHW.Load()), now
	}
	return now - p.awaitedAt
}
