package validator

import (
	"context"
	"time"
)

// The work for a batch grows with its decompressed size, but the network slows its sender only by
// the compressed size. So the sender of a batch that exceeds its allowance waits in proportion to
// the time that the batch took, and to the number of senders that are being charged.
const (
	// delayFactor keeps all charged batches together at about a quarter of one core.
	delayFactor = 4
	// stagedByteCost stands for the later work on a scheduled byte: it is stored, read and delivered.
	stagedByteCost = 5 * time.Nanosecond
	// delayMax is well below the request timeouts of clients, which would send the batch again.
	delayMax = 5 * time.Second
)

// cost is the time that has been spent on a charged batch, without the waits for a slot.
type cost struct {
	spent     time.Duration
	isStaging bool // the batch holds the semaphore of AwaitStaging
}

// delay returns the sender's throttle time. charged is the number of batches being charged,
// including this one.
func (c *cost) delay(charged int64) time.Duration {
	return min(c.spent*time.Duration(delayFactor*charged-1), delayMax)
}

// AwaitStaging serializes the charged batches that go to staging logs, which store them
// uncompressed. The semaphore is held until Charge returns, so that one batch can leave memory
// before the next arrives.
func (v *Validator) AwaitStaging(ctx context.Context, limits *Limits) error {
	if limits.cost == nil {
		return nil
	}
	select {
	case v.staging <- struct{}{}:
		limits.cost.isStaging = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Charge delays the sender of a batch that has exceeded its allowance, whether the batch was
// accepted or not. It returns early when ctx ends or quit is closed. The caller holds no lock.
func (v *Validator) Charge(ctx context.Context, limits *Limits, quit <-chan struct{}) {
	if limits.cost != nil && limits.cost.isStaging {
		defer func() { <-v.staging }()
	}
	if limits.cost == nil || limits.cost.spent <= 0 {
		return
	}
	if limits.cost.isStaging {
		limits.cost.spent += time.Duration(limits.InflatedBytes) * stagedByteCost
	}
	timer := v.clock.NewTimer(limits.cost.delay(v.charged.Add(1)))
	defer v.charged.Add(-1)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	case <-quit:
	}
}
