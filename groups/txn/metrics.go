package txn

import "sync/atomic"

// Metrics is a snapshot of the coordinator's metrics. Counters start at zero with each process.
type Metrics struct {
	// Transactions is the number of transactional IDs by state name.
	Transactions map[string]int64
	// Commits and Aborts count completed transactions. Timeouts counts the aborts started because of a
	// timeout.
	Commits, Aborts, Timeouts int64
	// MarkerRetries counts how often markers had to be repeated.
	MarkerRetries int64
	// ExpiredIDs counts the transactional IDs removed after IDRetention.
	ExpiredIDs int64
	// MemoryBytes is the memory used by all transactional IDs.
	MemoryBytes int64
	// ShardsLoading is how many shards are not loaded yet.
	ShardsLoading int64
}

// counters holds the live counters of Metrics.
type counters struct {
	commits, aborts, timeouts, markerRetries, expired atomic.Int64
}

func (c *counters) ended(s State) {
	if s.isCommit() {
		c.commits.Add(1)
	} else {
		c.aborts.Add(1)
	}
}

// Metrics returns a snapshot. It locks each shard once, while it counts the shard's transactional
// IDs.
func (c *Coordinator) Metrics() Metrics {
	m := Metrics{
		Transactions:  make(map[string]int64, len(stateNames)),
		Commits:       c.count.commits.Load(),
		Aborts:        c.count.aborts.Load(),
		Timeouts:      c.count.timeouts.Load(),
		MarkerRetries: c.count.markerRetries.Load(),
		ExpiredIDs:    c.count.expired.Load(),
	}
	for _, name := range stateNames {
		m.Transactions[name] = 0
	}
	m.ShardsLoading = c.run.Visit(func(t *transaction) {
		m.Transactions[t.state.String()]++
		m.MemoryBytes += t.Memory().Total()
	})
	return m
}
