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
	// delayMax is well below the request timeouts of clients, which would send the batch again.
	delayMax = 5 * time.Second
)

// cost is the time that has been spent on a charged batch, without the waits for a slot.
type cost struct{ spent time.Duration }

// delay returns how long the sender waits while so many batches are charged, this one included.
func (c *cost) delay(charged int64) time.Duration {
	return min(c.spent*time.Duration(delayFactor*charged-1), delayMax)
}

// Charge delays the sender of a batch that has exceeded its allowance, whether the batch was
// accepted or not. It returns early when ctx ends or quit is closed. The caller holds no lock.
func (v *Validator) Charge(ctx context.Context, limits *Limits, quit <-chan struct{}) {
	if limits.cost == nil || limits.cost.spent <= 0 {
		return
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
