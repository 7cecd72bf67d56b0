package txn

import (
	"cmp"
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// VerifyOrAdd must be called before the first batch of a transaction is appended to a partition. If
// mayAdd is set, it adds missing partitions to the transaction and returns when that is durable
// (KIP-890). Otherwise missing partitions fail with ErrNotInTransaction. A request with Stages
// never adds partitions. The call waits up to Options.WaitTimeout for the previous transaction to
// complete.
//
// The transaction may still end before the batch is appended, and the partition must then reject
// the batch. With mayAdd, the batch's epoch is below the marker's. Without it, the partition must
// detect that a marker has arrived since this call.
func (c *Coordinator) VerifyOrAdd(ctx context.Context, r PartitionsRequest, mayAdd bool) error {
	err := c.VerifyOrAddLocal(ctx, r, mayAdd)
	if errors.Is(err, coordinator.ErrNotCoordinator) {
		return c.o.VerifyOrAddRemote(ctx, r, mayAdd)
	}
	return err
}

// VerifyOrAddLocal is VerifyOrAdd for a transactional ID that this broker coordinates. It confirms
// the leadership afterwards. A deposed coordinator could otherwise report a transaction as open
// after its markers were written, which would leave a hanging transaction.
func (c *Coordinator) VerifyOrAddLocal(
	ctx context.Context, r PartitionsRequest, mayAdd bool,
) (err error) {
	moved := c.run.Confirmed(r.TransactionalID, func() { err = c.verifyOrAdd(ctx, r, mayAdd) })
	return cmp.Or(moved, err)
}

func (c *Coordinator) verifyOrAdd(ctx context.Context, r PartitionsRequest, mayAdd bool) error {
	if err := checkID(r.TransactionalID); err != nil {
		return err
	}
	if c.isInTransaction(&r) {
		return nil
	}
	result := make(chan error, 1) // buffered, because the caller may stop waiting
	reply := func(err error) { result <- err }
	if mayAdd && !r.Stages {
		c.AddPartitions(r, reply)
	} else {
		c.serve(r.TransactionalID, false, &call{
			reject: reply,
			handle: func(fx *effects, t *transaction) error {
				err := t.verify(r.Producer, r.Partitions)
				if err == nil {
					t.recordStaged(fx, &r)
					fx.Respond(func() { reply(nil) })
				}
				return err
			},
		})
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isInTransaction is the fast path. It reports whether the transaction is open and has all the
// partitions.
func (c *Coordinator) isInTransaction(r *PartitionsRequest) (is bool) {
	// The slow path reports any error.
	_ = c.run.Update(r.TransactionalID, func(fx *effects, t *transaction) error {
		is = t != nil && t.state == Ongoing && r.Producer == t.producer &&
			t.partitions.hasAll(r.Partitions)
		if is {
			t.recordStaged(fx, r)
		}
		return nil
	})
	return is
}
