package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// pendingCase is a number of pending records, that is, scheduled records that are not yet due.
type pendingCase struct {
	records int
	ids     bool // whether each record has a schedule ID
}

// pendingSpec describes n such records. Their IDs are numbered from last+1.
func (b *bench) pendingSpec(c pendingCase, n, last int) fillSpec {
	f := fillSpec{records: n, size: scheduleBytes, headers: dueAhead()}
	if c.ids {
		f.headers = b.ids.scheduleIDs(last)
	}
	return f
}

// fillPending writes pending records to a new topic and waits until the server has indexed them.
func (b *bench) fillPending(ctx context.Context, t *target, c pendingCase) (string, error) {
	topic, err := b.fillNew(ctx, t, b.pendingSpec(c, c.records, 0))
	if err == nil && t.kind == kindChronos {
		err = b.awaitPending(ctx, t, c.records)
	}
	return topic, err
}

// runPending measures the CPU time for many pending records, the memory and disk usage of the idle
// server, and its recovery from SIGKILL.
func (b *bench) runPending(ctx context.Context, t *target, c pendingCase) error {
	began := time.Now()
	topic, err := b.fillPending(ctx, t, c)
	if err != nil {
		return err
	}
	b.recordTime("accepted and indexed in", time.Since(began))
	idleErr := b.awaitIdle(ctx, t)
	used, usedErr := t.procUsage() // The server is new, so this is the cost of the load.
	b.recordCPU(used, float64(c.records))
	disk, err := t.diskBytes()
	b.recordSize(metricDisk, disk)
	if err = errors.Join(idleErr, usedErr, err, b.recordMemory(t, "")); err != nil {
		return err
	}

	// A tenth more records keep the logs and the index busy at the time of the crash.
	tail := b.pendingSpec(c, max(1, c.records/10), c.records)
	total := c.records + tail.records
	if err := b.crashChronos(ctx, t, topic, tail); err != nil {
		return err
	}
	if err := b.awaitPending(ctx, t, total); err != nil {
		return err
	}
	// A clean shutdown flushes the rest of the index.
	err = errors.Join(b.awaitIdle(ctx, t), b.recordMemory(t, " after SIGKILL"), t.Stop())
	index, indexErr := dirBytes(filepath.Join(t.dir, "index"))
	b.record(metricIndexEntry, float64(index)/float64(total), unitBytes)
	return errors.Join(err, indexErr)
}

// awaitIdle is awaitIdleCPU followed by settleTime, because the server releases memory only after
// some idle seconds.
func (b *bench) awaitIdle(ctx context.Context, t *target) error {
	if err := awaitIdleCPU(ctx, t); err != nil {
		return err
	}
	return wait(ctx, b.settleTime())
}

// awaitIdleCPU waits until a server uses little CPU, because compactions continue after a load.
func awaitIdleCPU(ctx context.Context, t *target) error {
	const triesMax, idleCPUMax = 120, 50 * time.Millisecond
	for range triesMax {
		cpu, err := busiestCPU(t, func() error { return wait(ctx, time.Second) })
		if err != nil {
			return err
		}
		if cpu < idleCPUMax {
			break
		}
	}
	return nil
}

// awaitPending waits until the server reports exactly the given number of pending records. The
// server acknowledges a record once it is durable, and indexes it by due time afterwards.
func (b *bench) awaitPending(ctx context.Context, t *target, records int) error {
	const pendingMax, perRecord = 30 * time.Second, timeoutPerPending
	const pollEvery = 50 * time.Millisecond
	timeout := pendingMax + time.Duration(records)*perRecord
	for deadline := time.Now().Add(timeout); ; {
		pending, err := t.pending()
		if err != nil {
			return err
		}
		if int(pending) == records {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%.0f records are pending after %s, want %d", pending, timeout, records)
		}
		if err := wait(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// pending returns the number of pending records. Each broker reports the partitions that it leads.
func (t *target) pending() (float64, error) {
	sum := 0.0
	for _, n := range t.nodes() {
		m, err := harness.Scrape(n.web)
		if err != nil {
			return 0, err
		}
		pending, err := m.Sum("chronos_pending_records")
		if err != nil {
			return 0, err
		}
		sum += pending
	}
	return sum, nil
}
