package log

import "time"

// This file decides when the disk is busy enough for shared files. They halve the bytes written,
// but a commit through them takes about three times as long on an idle disk, and cold reads are
// slower.

const (
	// loadWindow is the period over which the load is measured.
	loadWindow = 250 * time.Millisecond
	// The disk is saturated if, for saturatedWindows periods, commits ran for busyShare of the time
	// and had saturatedCommitBytes of costly bytes on average.
	saturatedWindows, busyShare, saturatedCommitBytes = 2, 0.7, 96 << 10
	// Sharing ends after calmTime below half of the saturating rate, or with commits of less than
	// calmCommitBytes. The second shows that something else had slowed the disk.
	calmTime, calmCommitBytes = time.Second, 160 << 10
	// fewLogs is the most logs whose direct writes in one commit are as cheap as one shared write.
	fewLogs = 8
)

// loadGauge tells from the commits whether the disk is saturated. It has no clock and no lock.
type loadGauge struct {
	began, busy    time.Duration // of the current period
	commits, bytes int64
	saturated      int           // how many periods in a row were saturated
	rate           float64       // bytes per second that saturated the disk
	recentRate     float64       // bytes per second in the last period
	until          time.Duration // the disk counts as busy up to here
}

// observe records a commit, of which costlyBytes are written twice or need many syncs unless they
// are shared.
func (g *loadGauge) observe(began, ended time.Duration, costlyBytes int64) {
	g.busy, g.bytes = g.busy+ended-began, g.bytes+costlyBytes
	if costlyBytes > 0 {
		g.commits++
	}
	period := ended - g.began
	if period < loadWindow {
		return
	}
	rate := float64(g.bytes) / period.Seconds()
	g.recentRate = rate
	switch {
	case g.isBusy(ended):
		// Sharing has made room on the disk, so the share of busy time says nothing.
		if rate >= g.rate/2 && g.bytes >= g.commits*calmCommitBytes {
			g.until = ended + calmTime
		}
	case g.busy.Seconds() >= busyShare*period.Seconds() && g.bytes > g.commits*saturatedCommitBytes:
		g.saturated++
		if g.saturated == saturatedWindows {
			g.saturated, g.rate, g.until = 0, rate, ended+calmTime
		}
	default:
		g.saturated = 0
	}
	g.began, g.busy, g.commits, g.bytes = ended, 0, 0, 0
}

func (g *loadGauge) isBusy(now time.Duration) bool { return now < g.until }

// measure adds up the costly bytes of a commit.
func (g *groupCommit) measure() {
	var small, large, largeLogs int64
	for _, parts := range [][]*commitPart{g.inline, g.direct} {
		for _, p := range parts {
			switch {
			case !p.mayShare:
			case p.bytes < g.c.o.DirectBytes:
				small += p.bytes
			default:
				large, largeLogs = large+p.bytes, largeLogs+1
			}
		}
	}
	g.c.costlyBytes += small
	if largeLogs > fewLogs || g.c.o.Sharing.hasManyLogs() {
		g.c.costlyBytes += large
	}
}

// hasManyLogs reports whether the commits count as having many logs. Shared commits are smaller
// than the direct ones that they replace, so they always do. s may be nil.
func (s *Sharing) hasManyLogs() bool { return s != nil && s.isOn.Load() }

// noteLoad is called after a commit that began at the given machine time.
func (c *Committer) noteLoad(began time.Duration, costlyBytes int64) {
	if s := c.o.Sharing; s != nil {
		s.mu.Lock()
		s.mu.gauge.observe(began, machineTime(), costlyBytes)
		s.mu.Unlock()
		c.checkLoad()
	}
}

// checkLoad turns sharing on or off.
func (c *Committer) checkLoad() {
	s := c.o.Sharing
	if s.o.Tuning.IsBusy != nil {
		c.setSharing(s.o.Tuning.IsBusy())
		return
	}
	s.mu.Lock()
	isBusy := s.mu.gauge.isBusy(machineTime())
	s.mu.Unlock()
	c.setSharing(isBusy)
}
