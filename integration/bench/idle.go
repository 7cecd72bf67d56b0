package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// idleCase describes a server that receives no records.
type idleCase struct {
	partitions int
	consumers  int  // each has its own connection and fetches at the end of the log
	parked     bool // each consumer sends one long fetch instead of polling
}

// runIdle measures the CPU usage of an idle server. In a cluster it reports the busiest broker.
func (b *bench) runIdle(ctx context.Context, t *target, c idleCase) (err error) {
	pause := time.Second // excludes the connection setup and the first fetches
	if c.partitions > 1 {
		pause = 2 * b.settleTime()
	}
	window := max(2*time.Second, pause, b.length()) // CPU time has a resolution of 10 ms.
	measure := func() error {
		pauseErr := wait(ctx, pause)
		cpu, err := busiestCPU(t, func() error { return wait(ctx, window) })
		b.record(metricCPU, cpu.Seconds()/window.Seconds(), unitPercent)
		return cmp.Or(pauseErr, err)
	}
	if t.kind == kindNATS {
		idle, err := startClient(ctx, b.nats, "idle", t.addr, "-consumers", strconv.Itoa(c.consumers))
		if err != nil {
			return err
		}
		err = measure()
		_, endErr := idle.end()
		return errors.Join(err, endErr)
	}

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
	fetch := pollAtEnd
	if c.parked {
		fetch = parkFetch
	}
	for i := range failures {
		conn, err := harness.Dial(t.addr)
		if err != nil {
			return err
		}
		consumers.Go(func() { failures[i] = errors.Join(fetch(fetching, conn, topic), conn.Close()) })
	}
	return measure()
}

// parkFetch sends one fetch that waits a minute for a second record, and blocks until ctx ends.
func parkFetch(ctx context.Context, c *harness.Conn, topic string) error {
	err := c.Send(harness.FetchRequest(topic, 1, 1<<20, time.Minute))
	<-ctx.Done()
	return err
}

// pollAtEnd repeatedly fetches offset 1, the end of the log, with the Java consumer's default wait.
func pollAtEnd(ctx context.Context, c *harness.Conn, topic string) error {
	req := harness.FetchRequest(topic, 1, 1<<20, 500*time.Millisecond)
	for ctx.Err() == nil {
		resp, err := c.Do(req)
		if err != nil {
			return err
		}
		f, ok := resp.(*kmsg.FetchResponse)
		if !ok || len(f.Topics) != 1 || len(f.Topics[0].Partitions) != 1 {
			return fmt.Errorf("unexpected response to a fetch of %s: %+v", topic, resp)
		}
		if err := kerr.ErrorForCode(f.Topics[0].Partitions[0].ErrorCode); err != nil {
			return fmt.Errorf("fetch %s: %w", topic, err)
		}
	}
	return nil
}
