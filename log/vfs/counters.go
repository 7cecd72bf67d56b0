package vfs

import (
	"strings"
	"sync"
)

// Stats holds the I/O counters of a Crash or Faulty.
type Stats struct {
	BytesRead    int64
	BytesWritten int64
	Syncs        int64 // successful Sync and SyncData calls on files
	DirSyncs     int64 // successful directory syncs
	DroppedBytes int64 // unsynced bytes lost in the power cut that produced this file system
	Injected     int64 // errors injected by a Faulty
}

// counters collects the Stats of a Crash or Faulty.
type counters struct {
	mu struct {
		sync.Mutex
		stats Stats
		reads map[string]int64 // by path; bounded by the number of paths that a test opens
	}
}

func (c *counters) stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.stats
}

func (c *counters) bytesReadUnder(prefix string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	var sum int64
	for name, n := range c.mu.reads {
		if strings.HasPrefix(name, prefix) {
			sum += n
		}
	}
	return sum
}

func (c *counters) read(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.reads == nil {
		c.mu.reads = make(map[string]int64)
	}
	c.mu.reads[name] += int64(n)
	c.mu.stats.BytesRead += int64(n)
}

func (c *counters) wrote(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.BytesWritten += int64(n)
}

func (c *counters) synced(dir bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if dir {
		c.mu.stats.DirSyncs++
	} else {
		c.mu.stats.Syncs++
	}
}

func (c *counters) dropped(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.DroppedBytes += n
}

func (c *counters) injected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.stats.Injected++
}
