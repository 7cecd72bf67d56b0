package txn

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Coordinator serves all transactional IDs. It is safe for concurrent use. A method that takes a
// reply function calls it exactly once and without holding a lock. The call may come from any
// goroutine, possibly before the method returns.
type Coordinator struct {
	o     Options
	log   *zap.Logger
	count counters
	run   *coordinator.Runtime[*transaction]
	// spareID is a producer ID that was allocated for a request but not used, or NoProducerID.
	spareID atomic.Int64
}

// Short names for the types of the coordinator runtime.
type (
	shard   = coordinator.Shard[*transaction]
	effects = coordinator.Effects
)

// Open validates the options and starts loading all shards in the background. A shard returns
// coordinator.ErrLoading until its log is replayed. See Ready.
func Open(o Options) (*Coordinator, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	c := &Coordinator{o: o, log: o.Logger.Named("txn")}
	c.spareID.Store(int64(batch.NoProducerID))
	c.run = coordinator.Open(coordinator.Options[*transaction]{
		Partitions: o.Partitions, OpenLog: o.OpenLog, Clustered: o.Clustered, Replay: c.replay,
		Check: c.check, CheckInterval: o.Check,
		Memory: o.Memory, WritesMax: o.WritesMax, Clock: o.Clock, Logger: c.log,
	})
	return c, nil
}

// Close fails all waiting requests with coordinator.ErrNotAvailable and waits for the goroutines.
// Prepared transactions are completed after the next start. Close does not close the logs and
// partitions, which must stay usable until it returns.
func (c *Coordinator) Close() error {
	c.run.Close()
	return nil
}

// Lead loads a shard after this broker has become the leader of its partition. Lead, Resign and
// Close must not be called concurrently.
func (c *Coordinator) Lead(partition int32, log coordinator.LeaderLog) {
	c.run.Lead(partition, log)
}

// Resign unloads a shard after this broker has lost the leadership of its partition.
func (c *Coordinator) Resign(partition int32) { c.run.Resign(partition) }

// Ready is closed once every shard is loaded.
func (c *Coordinator) Ready() <-chan struct{} { return c.run.Ready() }

// serve passes a request to its transactional ID. An unknown ID is an error unless mayCreate is
// set.
func (c *Coordinator) serve(id string, mayCreate bool, k *call) {
	if err := c.run.UpdateAs(k.principal, id, func(fx *effects, t *transaction) error {
		if t == nil {
			if !mayCreate {
				err := fmt.Errorf("transactional id %q is not known: %w", id, ErrInvalidProducerIDMapping)
				c.run.ShardFor(id).RejectConfirmed(fx, err, k.reject)
				return nil
			}
			t = &transaction{c: c, shard: c.run.ShardFor(id), id: id, metadata: uninitialized}
			if err := c.run.Add(fx, t); err != nil {
				return err
			}
		}
		t.submit(fx, k)
		fx.Touch(t)
		return nil
	}); err != nil {
		k.reject(err)
	}
}

func checkID(id string) error {
	if id == "" || len(id) > idBytesMax {
		return fmt.Errorf("transactional ID has %d bytes; want 1 to %d: %w",
			len(id), idBytesMax, ErrInvalidID)
	}
	return nil
}

// newID returns an unused producer ID.
func (c *Coordinator) newID() (batch.ProducerID, error) {
	if id := c.spareID.Swap(int64(batch.NoProducerID)); id != int64(batch.NoProducerID) {
		return batch.ProducerID(id), nil
	}
	id, err := c.o.NewProducerID()
	if err != nil {
		return batch.NoProducerID, fmt.Errorf("cannot allocate a producer ID: %w: %w",
			coordinator.ErrNotAvailable, err)
	}
	return id, nil
}

// Init handles InitProducerId, which fences the previous producer of the transactional ID. It first
// aborts an open transaction, and replies when that abort is complete.
func (c *Coordinator) Init(r InitRequest, reply func(Response)) {
	reject := func(err error) { reply(Response{Producer: NoProducer, Err: err}) }
	err := checkID(r.TransactionalID)
	if err == nil && (r.Timeout <= 0 || r.Timeout > c.o.TimeoutMax) {
		err = fmt.Errorf("transaction timeout %v must be positive and at most %v "+
			"(--transaction-max-timeout): %w", r.Timeout, c.o.TimeoutMax, ErrInvalidTimeout)
	}
	newID := batch.NoProducerID
	if err == nil {
		newID, err = c.newID()
	}
	if err != nil {
		reject(err)
		return
	}
	k := &call{reject: reject, principal: r.Principal}
	k.handle = func(fx *effects, t *transaction) error {
		next, changed, err := t.init(
			initArgs{expected: r.Expected, timeout: r.Timeout, newID: newID}, fx.NowMs())
		switch {
		case err != nil:
			return err
		case !changed:
			c.respondInit(fx, t.clientProducer(), newID, reply)
			return nil
		}
		if next.state.Prepared() {
			t.store(fx, next, func(fx *effects, err error) {
				if err != nil && !k.handled { // the request may have timed out already
					k.handled = true
					fx.Respond(func() { reject(err) })
				}
			})
			return errBusy // retried when the abort is complete
		}
		t.store(fx, next, func(fx *effects, err error) {
			if err != nil {
				fx.Respond(func() { reject(err) })
				return
			}
			c.respondInit(fx, next.producer, newID, reply)
		})
		return nil
	}
	c.serve(r.TransactionalID, true, k)
}

// respondInit sends a successful Init response, and keeps newID for the next request if it was not
// used. After a failed write newID is discarded instead, because the log may have a record with it.
func (c *Coordinator) respondInit(
	fx *effects, p Producer, newID batch.ProducerID, reply func(Response),
) {
	if p.ID != newID {
		c.spareID.Store(int64(newID))
	}
	fx.Respond(func() { reply(Response{Producer: p}) })
}

// AddPartitions adds partitions to the transaction, starting one if none is open. It replies when
// the change is durable.
func (c *Coordinator) AddPartitions(r PartitionsRequest, reply func(error)) {
	if err := checkID(r.TransactionalID); err != nil {
		reply(err)
		return
	}
	c.serve(r.TransactionalID, false, &call{
		reject: reply,
		handle: func(fx *effects, t *transaction) error {
			next, changed, err := t.add(r.Producer, r.Partitions, fx.NowMs())
			switch {
			case err != nil:
				return err
			case !changed:
				fx.Respond(func() { reply(nil) })
			default:
				t.store(fx, next, func(fx *effects, err error) { fx.Respond(func() { reply(err) }) })
			}
			return nil
		},
	})
}

// GroupPartition returns the partition of the offsets topic that a transaction must include to
// commit the group's offsets.
func (c *Coordinator) GroupPartition(groupID string) TopicPartition {
	return c.o.GroupPartition(groupID)
}

// Verify checks for each partition whether it is in the open transaction. It changes nothing.
func (c *Coordinator) Verify(r PartitionsRequest) []error {
	all := make([]error, len(r.Partitions))
	if err := c.run.Update(r.TransactionalID, func(_ *effects, t *transaction) error {
		if t == nil {
			return fmt.Errorf("transactional id %q is not known: %w",
				r.TransactionalID, ErrInvalidProducerIDMapping)
		}
		for i := range all {
			all[i] = t.verify(r.Producer, r.Partitions[i:i+1])
		}
		return nil
	}); err != nil {
		for i := range all {
			all[i] = err
		}
	}
	return all
}

// End handles EndTxn. It replies when the decision to commit or abort is durable; the markers
// follow. A commit also waits for the markers of partitions with staged batches (see staged.go). If
// they take longer than Options.WaitTimeout, End replies with ErrConcurrentTransactions. The
// decision stands, and the client retries.
func (c *Coordinator) End(r EndRequest, reply func(Response)) {
	reject := func(err error) { reply(Response{Producer: NoProducer, Err: err}) }
	e := endArgs{producer: r.Producer, commit: r.Commit, bump: r.BumpEpoch, newID: batch.NoProducerID}
	err := checkID(r.TransactionalID)
	if err == nil && r.BumpEpoch && r.Producer.isExhausted() {
		e.newID, err = c.newID()
	}
	if err != nil {
		reject(err)
		return
	}
	var handle func(fx *effects, t *transaction) error
	handle = func(fx *effects, t *transaction) error {
		next, changed, err := t.end(e, fx.NowMs())
		current := next.clientProducer()
		switch {
		case err != nil:
			return err
		case !changed && t.awaitsMarkers():
			return errBusy
		case !changed:
			fx.Respond(func() { reply(Response{Producer: current}) })
			return nil
		}
		t.store(fx, next, func(fx *effects, err error) {
			switch {
			case err != nil:
				fx.Respond(func() { reject(err) })
			case t.awaitsMarkers(): // From here on the request is treated like its own retry.
				t.park(fx, &call{handle: handle, reject: reject})
			default:
				fx.Respond(func() { reply(Response{Producer: current}) })
			}
		})
		return nil
	}
	c.serve(r.TransactionalID, false, &call{handle: handle, reject: reject})
}

// List returns the transactional IDs that match the filter in sorted order, and the filter's
// unknown state names. It fails with coordinator.ErrLoading while any shard is loading.
func (c *Coordinator) List(f ListFilter) (all []Listing, unknown []string, err error) {
	for _, name := range f.States {
		if !slices.Contains(stateNames[:], name) {
			unknown = append(unknown, name)
		}
	}
	if err := c.run.UpdateAll(func(fx *effects, t *transaction) {
		if t.isListed() && f.matches(fx, t) {
			all = append(all, t.listing())
		}
	}); err != nil {
		return nil, unknown, err
	}
	slices.SortFunc(all, func(a, b Listing) int {
		return cmp.Compare(a.TransactionalID, b.TransactionalID)
	})
	return all, unknown, nil
}

// isListed reports whether the ID has a producer and is not being deleted.
func (t *transaction) isListed() bool { return t.producer != NoProducer && t.state != Dead }

func (t *transaction) listing() Listing {
	return Listing{TransactionalID: t.id, Producer: t.producer, State: t.state}
}

func (f *ListFilter) matches(fx *effects, t *transaction) bool {
	switch {
	case len(f.States) > 0 && !slices.Contains(f.States, t.state.String()):
		return false
	case len(f.ProducerIDs) > 0 && !slices.Contains(f.ProducerIDs, int64(t.producer.ID)):
		return false
	case f.RunningFor > 0 && fx.NowMs().Sub(t.startedAt) <= f.RunningFor:
		return false
	default:
		return f.ID == nil || f.ID.MatchString(t.id)
	}
}

// Describe returns the state of a transactional ID, or ErrNotFound.
func (c *Coordinator) Describe(id string) (d Description, err error) {
	if err := checkID(id); err != nil {
		return d, err
	}
	err = c.run.Update(id, func(_ *effects, t *transaction) error {
		if t == nil || !t.isListed() {
			return fmt.Errorf("transactional id %q: %w", id, ErrNotFound)
		}
		d = Description{
			Listing: t.listing(), Timeout: t.timeout, StartedAt: t.startedAt, Partitions: t.partitions,
		}
		return nil
	})
	return d, err
}
