package txn

import (
	"cmp"
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// Enter must be called before records of a transaction are appended to partitions that do not know
// of it yet. With mayAdd, partitions that are not in the transaction are put into it, which is
// durable when Enter returns (KIP-890); else they are refused with ErrNotInTransaction. It waits
// for the end of the last transaction, but not for longer than Options.Patience. A request
// with Stages never adds partitions.
//
// The transaction may end before the records are appended. Then the partition has to refuse them:
// by their epoch, which is behind that of the marker, or, without mayAdd, because a marker has come
// since it was asked.
func (c *Coordinator) Enter(ctx context.Context, r PartitionsRequest, mayAdd bool) error {
	err := c.EnterHere(ctx, r, mayAdd)
	if errors.Is(err, coordinator.ErrNotCoordinator) {
		return c.o.EnterElsewhere(ctx, r, mayAdd)
	}
	return err
}

// EnterHere is Enter for a transactional id of this broker. A coordinator that was replaced might
// say that a transaction is open whose markers are written: nobody would end what comes behind
// them.
func (c *Coordinator) EnterHere(ctx context.Context, r PartitionsRequest, mayAdd bool) (err error) {
	moved := c.run.Confirmed(r.TransactionalID, func() { err = c.enter(ctx, r, mayAdd) })
	return cmp.Or(moved, err)
}

func (c *Coordinator) enter(ctx context.Context, r PartitionsRequest, mayAdd bool) error {
	if err := checkID(r.TransactionalID); err != nil {
		return err
	}
	if c.isEntered(&r) {
		return nil
	}
	answered := make(chan error, 1) // has room for the one answer, also if nobody waits for it
	reply := func(err error) { answered <- err }
	if mayAdd && !r.Stages {
		c.AddPartitions(r, reply)
	} else {
		c.serve(r.TransactionalID, false, &call{
			refuse: reply,
			judge: func(fx *effects, t *transaction) error {
				err := t.verify(r.Producer, r.Partitions)
				if err == nil {
					t.noteStaged(fx, &r)
					fx.Answer(func() { reply(nil) })
				}
				return err
			},
		})
	}
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isEntered is the common case: the partitions are in the transaction, and it is open.
func (c *Coordinator) isEntered(r *PartitionsRequest) (is bool) {
	// Who cannot be served is told so on the long way.
	_ = c.run.Update(r.TransactionalID, func(fx *effects, t *transaction) error {
		is = t != nil && t.state == Ongoing && r.Producer == t.producer &&
			t.partitions.hasAll(r.Partitions)
		if is {
			t.noteStaged(fx, r)
		}
		return nil
	})
	return is
}
