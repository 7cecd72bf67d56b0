package main

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	probeInterval = 50 * time.Millisecond
	// probeTimeout is the time after which the probe abandons a connection and opens another.
	probeTimeout = 5 * time.Second
)

// probe measures how long a new client waits for its first response.
type probe struct {
	target

	mu struct {
		sync.Mutex
		served  []wait
		waiting time.Time // start of the measurement in progress, or zero
	}
}

// run takes measurements until ctx ends.
func (n *probe) run(ctx context.Context) {
	for ctx.Err() == nil {
		since := time.Now()
		n.startWait(since)
		for !n.try(ctx) && pause(ctx, probeInterval) {
		}
		if ctx.Err() == nil {
			n.endWait(wait{since, time.Since(since)})
		}
		pause(ctx, probeInterval)
	}
}

// try connects and sends ApiVersions, as every client does first. It reports whether it got a
// response.
func (n *probe) try(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c, err := n.open(ctx)
	if err != nil {
		return false
	}
	defer func() { _ = c.Close() }() // the connection is no longer needed
	return c.roundTrip(frame(kmsg.NewPtrApiVersionsRequest())) == nil
}

func (n *probe) startWait(since time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.waiting = since
}

func (n *probe) endWait(w wait) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.served = append(n.mu.served, w)
	n.mu.waiting = time.Time{}
}

// all returns the measured waits, including the time so far of an unfinished one.
func (n *probe) all() []wait {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := n.mu.served
	if !n.mu.waiting.IsZero() {
		all = append(all[:len(all):len(all)], wait{n.mu.waiting, time.Since(n.mu.waiting)})
	}
	return all
}

// pause sleeps for d. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
