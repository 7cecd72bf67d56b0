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

// Coordinator serves all transactional ids. Its methods may be called from any goroutine; those
// that take a reply function call it exactly once, from any goroutine, possibly before they return,
// and never under a lock.
type Coordinator struct {
	o     Options
	log   *zap.Logger
	count counters
	run   *coordinator.Runtime[*transaction]
	// spareID is a producer id that was taken for a request which did not need it, or NoProducerID.
	spareID atomic.Int64
}

// What this package says most often of its frame.
type (
	shard   = coordinator.Shard[*transaction]
	effects = coordinator.Effects
)

// Open validates the options and starts loading every shard in the background. A shard answers
// coordinator.ErrLoading until its log is replayed; Ready tells when all are.
func Open(o Options) (*Coordinator, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	c := &Coordinator{o: o, log: o.Logger.Named("txn")}
	c.spareID.Store(int64(batch.NoProducerID))
	c.run = coordinator.Open(coordinator.Options[*transaction]{
		Partitions: o.Partitions, OpenLog: o.OpenLog, Moves: o.Moves, Replay: c.replay,
		Check: c.check, CheckPause: o.Check,
		Memory: o.Memory, WritesMax: o.WritesMax, Clock: o.Clock, Logger: c.log,
	})
	return c, nil
}

// Close answers every waiting request with coordinator.ErrNotAvailable and waits for the
// goroutines. Transactions that are decided are ended by the next start. The logs and partitions
// stay with their owner, and must still answer: close the coordinator before them.
func (c *Coordinator) Close() error {
	c.run.Close()
	return nil
}

// Lead loads a shard whose partition this node has begun to lead. Lead, Resign and Close are called
// one at a time.
func (c *Coordinator) Lead(partition int32, log coordinator.LedLog) { c.run.Lead(partition, log) }

// Resign unloads it.
func (c *Coordinator) Resign(partition int32) { c.run.Resign(partition) }

// Ready is closed once every shard is loaded.
func (c *Coordinator) Ready() <-chan struct{} { return c.run.Ready() }

// serve brings a request to its transaction. Only a request that may create one reaches an id that
// is not known.
func (c *Coordinator) serve(id string, mayCreate bool, k *call) {
	if err := c.run.Update(id, func(fx *effects, t *transaction) error {
		if t == nil {
			if !mayCreate {
				return fmt.Errorf("transactional id %q is not known: %w", id, ErrInvalidProducerIDMapping)
			}
			t = &transaction{c: c, shard: c.run.ShardFor(id), id: id, metadata: unborn}
			if err := c.run.Add(fx, t); err != nil {
				return err
			}
		}
		t.take(fx, k)
		fx.Touch(t)
		return nil
	}); err != nil {
		k.refuse(err)
	}
}

func checkID(id string) error {
	if id == "" || len(id) > idBytesMax {
		return fmt.Errorf("transactional id of %d bytes, allowed are 1 to %d: %w",
			len(id), idBytesMax, ErrInvalidID)
	}
	return nil
}

// newID returns a producer id that nobody has had.
func (c *Coordinator) newID() (batch.ProducerID, error) {
	if id := c.spareID.Swap(int64(batch.NoProducerID)); id != int64(batch.NoProducerID) {
		return batch.ProducerID(id), nil
	}
	id, err := c.o.NewProducerID()
	if err != nil {
		return batch.NoProducerID, fmt.Errorf("no new producer id: %w: %w",
			coordinator.ErrNotAvailable, err)
	}
	return id, nil
}

// Init gives a transactional id a producer, which fences the one before. A transaction that is open
// is aborted first, and the answer comes when that is over.
func (c *Coordinator) Init(r InitRequest, reply func(Response)) {
	refuse := func(err error) { reply(Response{Producer: NoProducer, Err: err}) }
	err := checkID(r.TransactionalID)
	if err == nil && (r.Timeout <= 0 || r.Timeout > c.o.TimeoutMax) {
		err = fmt.Errorf("transaction timeout %v, allowed are up to %v: %w",
			r.Timeout, c.o.TimeoutMax, ErrInvalidTimeout)
	}
	newID := batch.NoProducerID
	if err == nil {
		newID, err = c.newID()
	}
	if err != nil {
		refuse(err)
		return
	}
	k := &call{refuse: refuse}
	k.judge = func(fx *effects, t *transaction) error {
		next, changed, err := t.init(
			claim{expected: r.Expected, timeout: r.Timeout, newID: newID}, fx.NowMs())
		switch {
		case err != nil:
			return err
		case !changed:
			c.tell(fx, t.told(), newID, reply)
			return nil
		}
		if next.state.Prepared() {
			t.store(fx, next, func(fx *effects, err error) {
				if err != nil && !k.decided { // it may have lost its patience
					k.decided = true
					fx.Answer(func() { refuse(err) })
				}
			})
			return errBusy // judged again when the transaction is over
		}
		t.store(fx, next, func(fx *effects, err error) {
			if err != nil {
				fx.Answer(func() { refuse(err) })
				return
			}
			c.tell(fx, next.producer, newID, reply)
		})
		return nil
	}
	c.serve(r.TransactionalID, true, k)
}

// tell answers a claim, and keeps the new id for the next one if nobody got it. After an error it
// is dropped: a record that names it may be on the disk.
func (c *Coordinator) tell(
	fx *effects, p Producer, newID batch.ProducerID, reply func(Response),
) {
	if p.ID != newID {
		c.spareID.Store(int64(newID))
	}
	fx.Answer(func() { reply(Response{Producer: p}) })
}

// AddPartitions puts partitions into the transaction, and begins one if none is open. The answer
// comes when that is durable.
func (c *Coordinator) AddPartitions(r PartitionsRequest, reply func(error)) {
	if err := checkID(r.TransactionalID); err != nil {
		reply(err)
		return
	}
	c.serve(r.TransactionalID, false, &call{
		refuse: reply,
		judge: func(fx *effects, t *transaction) error {
			next, changed, err := t.add(r.Producer, r.Partitions, fx.NowMs())
			switch {
			case err != nil:
				return err
			case !changed:
				fx.Answer(func() { reply(nil) })
			default:
				t.store(fx, next, func(fx *effects, err error) { fx.Answer(func() { reply(err) }) })
			}
			return nil
		},
	})
}

// GroupPartition is the partition of the offsets topic that has to be in a transaction in which
// offsets of the group are committed.
func (c *Coordinator) GroupPartition(groupID string) TopicPartition {
	return c.o.GroupPartition(groupID)
}

// Verify says of each partition whether it is in the transaction that is open, and changes nothing.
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

// End decides the open transaction and answers when that is durable; markers follow. A commit
// also waits for the markers of partitions with staged batches. If they take longer than
// Options.Patience, it gets ErrConcurrentTransactions: the decision stands, and the client retries.
func (c *Coordinator) End(r EndRequest, reply func(Response)) {
	refuse := func(err error) { reply(Response{Producer: NoProducer, Err: err}) }
	e := ending{producer: r.Producer, commit: r.Commit, bump: r.BumpEpoch, newID: batch.NoProducerID}
	err := checkID(r.TransactionalID)
	if err == nil && r.BumpEpoch && r.Producer.isExhausted() {
		e.newID, err = c.newID()
	}
	if err != nil {
		refuse(err)
		return
	}
	var judge func(fx *effects, t *transaction) error
	judge = func(fx *effects, t *transaction) error {
		next, changed, err := t.end(e, fx.NowMs())
		told := next.told()
		switch {
		case err != nil:
			return err
		case !changed && t.awaitsMarkers():
			return errBusy
		case !changed:
			fx.Answer(func() { reply(Response{Producer: told}) })
			return nil
		}
		t.store(fx, next, func(fx *effects, err error) {
			switch {
			case err != nil:
				fx.Answer(func() { refuse(err) })
			case t.awaitsMarkers(): // From here on the request is treated like its own retry.
				t.park(fx, &call{judge: judge, refuse: refuse})
			default:
				fx.Answer(func() { reply(Response{Producer: told}) })
			}
		})
		return nil
	}
	c.serve(r.TransactionalID, false, &call{judge: judge, refuse: refuse})
}

// List returns the transactional ids that pass the filter, by name, and the states of the filter
// that do not exist. It fails with coordinator.ErrLoading while any shard is still loading.
func (c *Coordinator) List(f ListFilter) (all []Listing, unknown []string, err error) {
	for _, name := range f.States {
		if !slices.Contains(stateNames[:], name) {
			unknown = append(unknown, name)
		}
	}
	if err := c.run.UpdateAll(func(fx *effects, t *transaction) {
		if t.isListed() && f.passes(fx, t) {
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

// isListed leaves out what is not there yet, or almost gone.
func (t *transaction) isListed() bool { return t.producer != NoProducer && t.state != Dead }

func (t *transaction) listing() Listing {
	return Listing{TransactionalID: t.id, Producer: t.producer, State: t.state}
}

func (f *ListFilter) passes(fx *effects, t *transaction) bool {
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

// Describe returns what is known of a transactional id, or ErrNotFound.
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
