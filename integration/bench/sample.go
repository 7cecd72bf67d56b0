package main

import (
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// sample holds the records completed and the resources used during an interval.
type sample struct {
	records float64
	elapsed time.Duration
	used    usage
}

func (s sample) rate() float64 { return s.records / s.elapsed.Seconds() }

// measure waits for the warm-up, and then samples the counter and the resource usage over the
// length of a run.
func (b *bench) measure(
	ctx context.Context, t *target, counter func() float64,
) (sample, error) {
	if err := wait(ctx, b.warmUp()); err != nil {
		return sample{}, err
	}
	return measureNow(ctx, t.usage, b.length(), counter)
}

// measureNow is measure without a warm-up.
func measureNow(
	ctx context.Context, used func() (usage, error), length time.Duration, counter func() float64,
) (sample, error) {
	before, err := used()
	if err != nil {
		return sample{}, err
	}
	began, first := time.Now(), counter()
	if err := wait(ctx, length); err != nil {
		return sample{}, err
	}
	s := sample{records: counter() - first, elapsed: time.Since(began)}
	after, err := used()
	s.used = after.minus(before)
	return s, err
}

// wait sleeps for d, or until ctx ends.
func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// busiestCPU calls do and returns the highest CPU time that any node used during the call.
func busiestCPU(t *target, do func() error) (time.Duration, error) {
	used := make([]time.Duration, len(t.nodes()))
	read := func() error {
		for i, n := range t.nodes() {
			cpu, err := harness.CPU(n.Pid())
			if err != nil {
				return err
			}
			used[i] = cpu - used[i]
		}
		return nil
	}
	for _, step := range []func() error{read, do, read} {
		if err := step(); err != nil {
			return 0, err
		}
	}
	return slices.Max(used), nil
}
