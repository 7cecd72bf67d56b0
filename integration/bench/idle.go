package main

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// idleCase describes a server that receives no records.
type idleCase struct {
	partitions int
	consumers  int // each has its own connection and fetches at the end of the log
}

// runIdle measures the CPU usage of an idle server. In a cluster it reports the busiest broker.
func (b *bench) runIdle(ctx context.Context, t *target, c idleCase) (err error) {
	pause := time.Second // excludes the connection setup and the first fetches
	if c.partitions > 1 {
		pause = 2 * b.settleTime()
	}
	window := max(2*time.Second, pause, b.length()) // CPU time has a resolution of 10 ms.
	topic, err := b.newWarmTopic(ctx, t, c.partitions)
	if err != nil {
		return err
	}
	fetching, stop := context.WithCancel(ctx)
	var consumers sync.WaitGroup
	failures := make([]error, c.consumers)
	defer func() {
		stop()
		consumers.Wait()
		err = cmp.Or(err, cmp.Or(failures...))
	}()
	for i := range failures {
		conn, err := harness.Dial(t.addr)
		if err != nil {
			return err
		}
		consumers.Go(func() {
			failures[i] = errors.Join(parkFetch(fetching, conn, topic), conn.Close())
		})
	}
	pauseErr := wait(ctx, pause)
	cpu, err := busiestCPU(t, func() error { return wait(ctx, window) })
	b.record(metricCPU, cpu.Seconds()/window.Seconds(), unitPercent)
	return cmp.Or(pauseErr, err)
}

// parkFetch sends one fetch that waits a minute for a second record, and blocks until ctx ends.
func parkFetch(ctx context.Context, c *harness.Conn, topic string) error {
	err := c.Send(harness.FetchRequest(topic, 1, 1<<20, time.Minute))
	<-ctx.Done()
	return err
}
