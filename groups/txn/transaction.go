package txn

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/invariant"
)

// transaction is one transactional id with those who wait for it. It is owned by whoever holds its
// shard's lock.
type transaction struct {
	c     *Coordinator
	shard *shard
	id    string
	metadata
	// storing: the next metadata is on its way to the disk, and nothing else may change.
	storing bool
	// coming is the memory of that next metadata.
	coming int64
	// marking: a goroutine writes the markers.
	marking bool
	// staged are the partitions that may hold staged batches of the transaction. It is emptied when
	// all of them have their markers.
	staged partitionSet
	// waiting are requests that could not be judged yet, in their order.
	waiting []*call
	// seen is when a check has first met the transaction that began at startedAt.
	seen struct {
		startedAt clock.UnixMs
		at        time.Time
	}
}

// call is a request on its way through a transaction.
type call struct {
	// judge decides about the request: it answers, now or when something is stored, or returns why
	// not. errBusy means that it has to be judged again when the last transaction is over.
	judge func(fx *effects, t *transaction) error
	// refuse answers with an error.
	refuse func(error)
	// until is when the request is refused if it could not be judged.
	until time.Time
	// decided: the request is answered, or will be when something is stored.
	decided bool
}

// ID returns the transactional id.
func (t *transaction) ID() string { return t.id }

// IsVoid says that nothing is lost when the transaction is forgotten.
func (t *transaction) IsVoid() bool {
	return t.producer == NoProducer && !t.storing && len(t.waiting) == 0
}

// Memory is what the transactional id takes.
func (t *transaction) Memory() memory.Usage {
	return memory.Usage{
		Kept: memory.TransactionalID + memory.Text(len(t.id)),
		Live: t.partitions.bytes() + t.staged.bytes() + t.coming,
	}
}

// NextDeadline is when somebody loses patience.
func (t *transaction) NextDeadline() time.Time {
	if len(t.waiting) == 0 {
		return time.Time{}
	}
	return t.waiting[0].until
}

// Tick refuses those who have waited for too long.
func (t *transaction) Tick(fx *effects) { t.giveUp(fx, nil) }

// Abandon refuses all who wait.
func (t *transaction) Abandon(fx *effects, reason error) { t.giveUp(fx, reason) }

// Loaded has markers written if the transaction was decided, whether or not some were written
// before the restart.
func (t *transaction) Loaded(fx *effects) {
	t.assumeStaged()
	t.goOn(fx)
}

// goOn does what a change has made possible: markers are written for a transaction that is decided,
// and those who wait are judged.
func (t *transaction) goOn(fx *effects) {
	fx.Touch(t)
	if t.state.Prepared() && !t.marking {
		t.marking = true
		m := Marker{
			Producer: t.producer, CoordinatorEpoch: t.shard.Epoch(), Commit: t.state == PrepareCommit,
		}
		partitions, staged := t.partitions, t.staged
		// It ends when every partition has answered, or is stopped by Close, which waits for it.
		t.shard.Go(func() { t.mark(partitions, staged, m) })
	}
	t.resume(fx)
}

// take judges a request, or lets it wait behind those that came before it.
func (t *transaction) take(fx *effects, c *call) {
	if t.storing || !t.try(fx, c) {
		t.park(fx, c)
	}
}

// try reports false if the request has to wait.
func (t *transaction) try(fx *effects, c *call) bool {
	err := c.judge(fx, t)
	if errors.Is(err, errBusy) {
		return false
	}
	c.decided = true
	if err != nil {
		err = fmt.Errorf("transactional id %q: %w", t.id, err)
		fx.Answer(func() { c.refuse(err) })
	}
	return true
}

func (t *transaction) park(fx *effects, c *call) {
	if c.decided {
		return // what it had to store first was refused
	}
	if len(t.waiting) >= waitingMax {
		c.decided = true
		err := fmt.Errorf("transactional id %q: %d requests wait: %w",
			t.id, len(t.waiting), ErrConcurrentTransactions)
		fx.Answer(func() { c.refuse(err) })
		return
	}
	c.until = fx.Now.Add(t.c.o.Patience)
	t.waiting = append(t.waiting, c)
}

// resume judges those who wait, in their order, until one changes something.
func (t *transaction) resume(fx *effects) {
	for _, c := range t.waiting {
		if t.storing {
			break
		}
		if !c.decided {
			t.try(fx, c)
		}
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(c *call) bool { return c.decided })
}

// giveUp refuses those who have waited for too long; all of them if there is a reason.
func (t *transaction) giveUp(fx *effects, reason error) {
	for _, c := range t.waiting {
		if c.decided || (reason == nil && c.until.After(fx.Now)) {
			continue
		}
		c.decided = true
		err := reason
		if err == nil {
			err = fmt.Errorf("transactional id %q is %v: %w", t.id, t.state, ErrConcurrentTransactions)
		}
		fx.Answer(func() { c.refuse(err) })
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(c *call) bool { return c.decided })
}

// claim makes sure that there is room for the partitions of the open transaction.
func (t *transaction) claim(fx *effects, all partitionSet, r *coordinator.Record) error {
	if n := len(r.Key) + len(r.Value); n > recordBytesMax {
		return fmt.Errorf("transactional id %q has %d partitions, which take %d bytes, "+
			"allowed are %d: %w", t.id, len(all), n, recordBytesMax, coordinator.ErrLimit)
	}
	return fx.Grow(t, memory.Usage{Live: all.bytes() - max(t.partitions.bytes(), partitionBytesFree)})
}

// store makes next the transaction's metadata as soon as it is durable.
func (t *transaction) store(fx *effects, next metadata, decided func(fx *effects, err error)) {
	invariant.Check(next.state.mayFollow(t.state) && !t.storing,
		"transactional id %q goes from %v to %v, storing %v", t.id, t.state, next.state, t.storing)
	record := recordOf(t.id, &next)
	// Only what adds partitions is refused: the record of the end is a little larger than the one
	// before, and a transaction that could not end would hold its partitions back for ever.
	if next.state == Ongoing {
		if err := t.claim(fx, next.partitions, &record); err != nil {
			decided(fx, err)
			return
		}
	}
	t.storing, t.coming = true, next.partitions.bytes()
	fx.Touch(t)
	fx.Store(coordinator.Write{
		Records: []coordinator.Record{record},
		Decided: func(fx *effects, err error) {
			t.storing, t.coming = false, 0
			if err == nil {
				t.metadata = next
			}
			decided(fx, err)
			t.goOn(fx)
		},
	})
}
