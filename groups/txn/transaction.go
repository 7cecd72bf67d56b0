package txn

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/clock"
)

// transaction holds the state of one transactional ID and its waiting requests. The shard's lock
// guards it.
type transaction struct {
	c     *Coordinator
	shard *shard
	id    string
	metadata
	// storing means that a write of the next metadata is in flight. No other change may start.
	storing bool
	// inFlightBytes is the memory used by the metadata being written.
	inFlightBytes int64
	// writingMarkers means that a goroutine is writing the markers.
	writingMarkers bool
	// staged lists the partitions that may hold staged batches of the transaction (see staged.go). It
	// is cleared when all of them have their markers.
	staged partitionSet
	// waiting holds the requests that cannot be handled yet, in arrival order.
	waiting []*call
	// seen records when the periodic check first saw the transaction that began at startedAt.
	seen struct {
		startedAt clock.UnixMs
		at        time.Time
	}
}

// call is a request for a transactional ID that may have to wait.
type call struct {
	principal string // set only by Init
	// handle runs the request. It either returns an error, or responds now or after a write. errBusy
	// means that handle must be called again when the previous transaction has completed.
	handle func(fx *effects, t *transaction) error
	// reject responds with an error.
	reject func(error)
	// until is the deadline of a waiting request.
	until time.Time
	// handled means that the response has been sent, or will be when a write completes.
	handled bool
}

// ID returns the transactional ID.
func (t *transaction) ID() string { return t.id }

// IsRemovable reports whether the ID holds no state and can be removed from memory.
func (t *transaction) IsRemovable() bool {
	return t.producer == NoProducer && !t.storing && len(t.waiting) == 0
}

// Memory returns the memory usage of the transactional ID.
func (t *transaction) Memory() memory.Usage {
	return memory.Usage{
		Retained: memory.TransactionalID + memory.Text(len(t.id)),
		Live:     t.partitions.bytes() + t.staged.bytes() + t.inFlightBytes,
	}
}

// NextDeadline returns the deadline of the oldest waiting request, or the zero time.
func (t *transaction) NextDeadline() time.Time {
	if len(t.waiting) == 0 {
		return time.Time{}
	}
	return t.waiting[0].until
}

// Tick fails the waiting requests that have timed out.
func (t *transaction) Tick(fx *effects) { t.failWaiting(fx, nil) }

// Abandon fails all waiting requests.
func (t *transaction) Abandon(fx *effects, reason error) { t.failWaiting(fx, reason) }

// Loaded resumes a prepared transaction. It writes all markers, even if some were written before
// the restart.
func (t *transaction) Loaded(fx *effects) {
	t.assumeStaged()
	t.advance(fx)
}

// advance runs after a state change. It starts writing the markers of a prepared transaction, and
// retries the waiting requests.
func (t *transaction) advance(fx *effects) {
	fx.Touch(t)
	if t.state.Prepared() && !t.writingMarkers {
		t.writingMarkers = true
		m := Marker{
			Producer: t.producer, CoordinatorEpoch: t.shard.Epoch(), Commit: t.state == PrepareCommit,
		}
		partitions, staged := t.partitions, t.staged
		// The goroutine exits when all markers are written or the shard closes.
		t.shard.Go(func() { t.writeMarkers(partitions, staged, m) })
	}
	t.resume(fx)
}

// submit handles a request, or queues it if it has to wait.
func (t *transaction) submit(fx *effects, c *call) {
	if t.storing || !t.try(fx, c) {
		t.park(fx, c)
	}
}

// try handles a request. It returns false if the request has to wait.
func (t *transaction) try(fx *effects, c *call) bool {
	err := c.handle(fx, t)
	if errors.Is(err, errBusy) {
		return false
	}
	c.handled = true
	if err != nil {
		err = fmt.Errorf("transactional id %q: %w", t.id, err)
		t.shard.RejectConfirmed(fx, err, c.reject)
	}
	return true
}

func (t *transaction) park(fx *effects, c *call) {
	if c.handled {
		return // the request's preliminary write has failed
	}
	if len(t.waiting) >= waitingMax {
		c.handled = true
		err := fmt.Errorf("transactional id %q: %d requests are already waiting: %w",
			t.id, len(t.waiting), ErrConcurrentTransactions)
		fx.Respond(func() { c.reject(err) })
		return
	}
	c.until = fx.Now.Add(t.c.o.WaitTimeout)
	t.waiting = append(t.waiting, c)
}

// resume retries the waiting requests in order, until one of them starts a write.
func (t *transaction) resume(fx *effects) {
	for _, c := range t.waiting {
		if t.storing {
			break
		}
		if !c.handled {
			t.try(fx, c)
		}
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(c *call) bool { return c.handled })
}

// failWaiting fails the waiting requests that have timed out, or all of them if reason is not nil.
func (t *transaction) failWaiting(fx *effects, reason error) {
	for _, c := range t.waiting {
		if c.handled || (reason == nil && c.until.After(fx.Now)) {
			continue
		}
		c.handled = true
		err := reason
		if err == nil {
			err = fmt.Errorf("transactional id %q is %v: %w", t.id, t.state, ErrConcurrentTransactions)
		}
		fx.Respond(func() { c.reject(err) })
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(c *call) bool { return c.handled })
}

// reserve checks the record size and reserves memory for the partitions of the open transaction.
func (t *transaction) reserve(fx *effects, all partitionSet, r *coordinator.Record) error {
	if n := len(r.Key) + len(r.Value); n > recordBytesMax {
		return fmt.Errorf("transactional id %q has %d partitions, which need %d bytes, but the limit "+
			"is %d: %w", t.id, len(all), n, recordBytesMax, coordinator.ErrLimit)
	}
	return fx.Grow(t, memory.Usage{Live: all.bytes() - max(t.partitions.bytes(), partitionBytesFree)})
}

// store writes next, and installs it as the transaction's metadata once it is durable.
func (t *transaction) store(fx *effects, next metadata, onComplete func(fx *effects, err error)) {
	invariant.Check(next.state.mayFollow(t.state) && !t.storing,
		"transactional id %q: illegal transition from %v to %v (storing: %v)", t.id, t.state, next.state,
		t.storing)
	record := recordOf(t.id, &next)
	// Apply the limits only when partitions are added. The prepare record is slightly larger than the
	// record before it, and a transaction that could not end would block the last stable offset of its
	// partitions forever.
	if next.state == Ongoing {
		if err := t.reserve(fx, next.partitions, &record); err != nil {
			onComplete(fx, err)
			return
		}
	}
	t.storing, t.inFlightBytes = true, next.partitions.bytes()
	fx.Touch(t)
	fx.Store(coordinator.Write{
		Records: []coordinator.Record{record},
		OnComplete: func(fx *effects, err error) {
			t.storing, t.inFlightBytes = false, 0
			if err == nil {
				t.metadata = next
			}
			onComplete(fx, err)
			t.advance(fx)
		},
	})
}
