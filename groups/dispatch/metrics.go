package dispatch

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// countedMax limits the groups that have their own counters. Further groups share the counters of
// the empty ID.
const countedMax = 1000

// When more than evictAbove groups have counters, the counters of groups that have been absent for
// evictAfter are removed. Otherwise deleted groups would use up countedMax, and new groups would
// never get their own metric series.
const evictAbove, evictAfter = 100, 10 * time.Minute

// AckLatencyBounds are the upper bounds of the buckets of Metrics.AckLatency. The last bucket is
// unbounded.
var AckLatencyBounds = [...]time.Duration{
	time.Millisecond, 5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond,
	500 * time.Millisecond, time.Second, 5 * time.Second, 15 * time.Second, 30 * time.Second,
	time.Minute, 5 * time.Minute,
}

// Metrics holds the dispatcher's counters since its start, and its current gauges.
type Metrics struct {
	Sessions, SessionsMax int64
	Groups                map[string]GroupMetrics // by group ID
	// AckLatency is a histogram of the time from a record's delivery to its acknowledgement.
	AckLatency    [len(AckLatencyBounds) + 1]int64
	AckLatencySum time.Duration
}

// GroupMetrics holds the metrics of one group for the partitions that this broker leads.
type GroupMetrics struct {
	ledger.Counts
	ledger.Stats
	// Full counts the partitions that deliver no new records because too many are unfinished.
	Full int
}

type counts struct {
	name   string
	seenAt time.Duration // when the group was last present; guarded by Dispatcher.mu
	mu     struct {
		lockorder.Mutex[lockorder.Leaf]
		ledger.Counts
	}
}

func (d *Dispatcher) countsOf(id string) *counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.counts[id] == nil && len(d.mu.counts) >= countedMax {
		id = ""
	}
	if d.mu.counts[id] == nil {
		d.mu.counts[id] = &counts{name: id}
	}
	d.mu.counts[id].seenAt = d.o.Clock.Elapsed()
	return d.mu.counts[id]
}

// pruneCounts evicts the counters of idle groups and returns the remaining counters.
func (d *Dispatcher) pruneCounts() []*counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, isCrowded := d.o.Clock.Elapsed(), len(d.mu.counts) > evictAbove
	for id, c := range d.mu.counts {
		if id == "" || d.mu.groups[id] != nil {
			c.seenAt = now
		} else if isCrowded && now-c.seenAt >= evictAfter {
			delete(d.mu.counts, id)
		}
	}
	return slices.Collect(maps.Values(d.mu.counts))
}

func (c *counts) add(more ledger.Counts) {
	if more == (ledger.Counts{}) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.Delivered += more.Delivered
	c.mu.Redelivered += more.Redelivered
	c.mu.Accepted += more.Accepted
	c.mu.Released += more.Released
	c.mu.Rejected += more.Rejected
	c.mu.Expired += more.Expired
	c.mu.Archived += more.Archived
	c.mu.DeadLettered += more.DeadLettered
	c.mu.Late += more.Late
	for reason, n := range more.Dropped {
		c.mu.Dropped[reason] += n
	}
}

type latencies struct {
	buckets [len(AckLatencyBounds) + 1]atomic.Int64
	sumMs   atomic.Int64
}

func (l *latencies) add(d time.Duration, records int) {
	i, _ := slices.BinarySearch(AckLatencyBounds[:], d)
	l.buckets[i].Add(int64(records))
	l.sumMs.Add(d.Milliseconds() * int64(records))
}

// Metrics returns the current metrics. It locks each group once.
func (d *Dispatcher) Metrics() Metrics {
	m := Metrics{
		Sessions: d.sessions.Load(), SessionsMax: int64(d.o.SessionsMax),
		Groups:        map[string]GroupMetrics{},
		AckLatencySum: time.Duration(d.ackLatency.sumMs.Load()) * time.Millisecond,
	}
	for i := range m.AckLatency {
		m.AckLatency[i] = d.ackLatency.buckets[i].Load()
	}
	for _, c := range d.pruneCounts() {
		c.mu.Lock()
		m.Groups[c.name] = GroupMetrics{Counts: c.mu.Counts}
		c.mu.Unlock()
	}
	at := d.now()
	for _, g := range d.groups() {
		g.mu.Lock()
		for _, q := range g.mu.queues {
			if q.ledger == nil || q.log.Check() != nil {
				continue
			}
			sum, f := m.Groups[g.counts.name], q.ledger.Stats(at)
			sum.Acquired, sum.Oldest = sum.Acquired+f.Acquired, max(sum.Oldest, f.Oldest)
			if q.ledger.IsFull() || d.bytes.Load() >= ledgerBytesMax {
				sum.Full++
			}
			m.Groups[g.counts.name] = sum
		}
		g.mu.Unlock()
	}
	return m
}
