package partition

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// This file has the state that appends keep for one client connection. A producer's gate blocks a
// batch while the producer's previous batch is uncommitted in the other log.
//
// Most appends only copy a batch. Two kinds wait for the disk: the first append to a log, which
// creates its files, and a split batch with a producer ID, whose staged part is committed first. A
// request can have thousands of these. They overlap: each continues on its own goroutine while the
// caller validates the next batch, so that they share disk flushes and group commits.
//
// A batch that looks up its IDs on other brokers overlaps too, so that the lookups share a round
// trip. It may be pipelined, which means that it also overlaps with the connection's next requests.
// The batches for one partition look up their IDs at the same time, but are appended in order.

const (
	// overlapBytesMax bounds the memory of an overlapping append. A larger batch gains little, because
	// it shares its waits among many bytes.
	overlapBytesMax = 256 << 10
	// overlapBudget bounds the bytes of a node's overlapping appends. At the bound, an append runs on
	// its caller's goroutine. One that can block a thread in a sync counts as overlapBytesMax, and any
	// other as at least overlapBytesMin, for its goroutine.
	overlapBudget, overlapBytesMin = 64 * overlapBytesMax, 16 << 10
)

// ErrOverlapping is the result of an Append that continues in the background. Origin.Wait returns
// the real result.
var ErrOverlapping = errors.New("the append continues in the background")

// originGatesMax bounds the gates of one connection. At the bound, the gates that are open or
// belong to closed partitions are evicted. Each remaining gate has a batch in flight, and the
// connection's own limits bound those.
const originGatesMax = 1024

// Origin represents one client connection. It holds the gates of a producer that has no producer
// ID, and so no entry in the producer state. It also holds the connection's overlapping appends.
// Only the goroutine that calls Append for the connection may call its exported methods.
type Origin struct {
	deferred deferredCommit
	worked   atomic.Int64  // the nanoseconds that TakeWork returns next
	delayed  time.Duration // by awaitFollowers, since the last Wait
	// hasPipelined is what TakePipelined returns next.
	hasPipelined bool
	outage       outage

	gates      map[*Partition]*originGate // allocated on first use
	overlapped []*Overlapped              // since the last Wait; the request's size bounds it
	running    sync.WaitGroup             // the overlapping appends, including pipelined ones

	// mu has the running appends, which remove themselves. overlapBudget bounds the maps.
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		latest map[*Partition]*Overlapped
		byID   map[recordid.Key]*Overlapped
	}
}

// originGate is a gate that is valid for one leader epoch. In a later epoch, the offsets that it
// waits for may have been truncated.
type originGate struct {
	producers.Gate
	epoch batch.LeaderEpoch
}

// NewOrigin returns the origin of a new connection.
func NewOrigin() *Origin { return new(Origin) }

// gate returns the connection's gate for a partition, and creates it if necessary.
func (o *Origin) gate(p *Partition, epoch batch.LeaderEpoch) *producers.Gate {
	g := o.gates[p]
	if g == nil || g.epoch != epoch {
		if len(o.gates) >= originGatesMax {
			for other, state := range o.gates {
				if o.latestTo(other) != nil { // That append uses the gate.
					continue
				}
				m := other.watermarks()
				isOpen := state.IsOpen(progress.PartitionLog, m) && state.IsOpen(progress.Staging, m)
				if other.closed.Load() || other.checkLeader(state.epoch) != nil || isOpen {
					delete(o.gates, other)
				}
			}
		}
		g = &originGate{epoch: epoch}
		if o.gates == nil {
			o.gates = map[*Partition]*originGate{}
		}
		o.gates[p] = g
	}
	return &g.Gate
}

// Overlapped is the result of an Append that has returned ErrOverlapping.
type Overlapped struct {
	Ack *progress.Ack
	Err error

	done chan struct{} // closed when Ack and Err are set
}

// Wait waits for the appends that have returned ErrOverlapping since the previous Wait, and returns
// their results in the order of the calls. It also starts the request's commit. o may be nil.
func (o *Origin) Wait() []*Overlapped {
	if o == nil {
		return nil
	}
	o.startCommit()
	defer o.startCommit() // for the appends that are still running
	all := o.overlapped
	for _, a := range all {
		<-a.done
	}
	o.overlapped, o.delayed = nil, 0
	return all
}

// Drain waits until all pipelined batches are appended or rejected. o may be nil.
func (o *Origin) Drain() {
	if o != nil {
		o.running.Wait()
	}
}

// TakePipelined reports whether a batch was pipelined since the last call. o may be nil.
func (o *Origin) TakePipelined() bool {
	if o == nil || !o.hasPipelined {
		return false
	}
	o.hasPipelined = false
	return true
}

// TakeWork returns the time that pipelined appends have spent on deduplicating, staging and copying
// records since the last call. Their waits do not count, because many of them wait at the same
// time. o may be nil.
func (o *Origin) TakeWork() time.Duration {
	if o == nil {
		return 0
	}
	return time.Duration(o.worked.Swap(0))
}

// beginWork and endWork enclose the work that TakeWork reports. They use the real clock, because
// they measure the use of a processor.
func (st *appendState) beginWork() (began time.Duration) {
	if st.isPipelined {
		began = clock.Real().Elapsed()
	}
	return began
}

func (st *appendState) endWork(began time.Duration) {
	if st.isPipelined {
		st.options.Origin.worked.Add(int64(clock.Real().Elapsed() - began))
	}
}

// wait waits until the append has ended. a may be nil.
func (a *Overlapped) wait() {
	if a != nil {
		<-a.done
	}
}

// latestTo returns the last running append to p, or nil. It ends after all earlier ones.
func (o *Origin) latestTo(p *Partition) *Overlapped {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.latest[p]
}

// sharing returns the running appends that have one of the IDs.
func (o *Origin) sharing(keys []recordid.Key) (all []*Overlapped) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, key := range keys {
		if a := o.mu.byID[key]; a != nil {
			all = append(all, a)
		}
	}
	return all
}

func (o *Origin) begin(p *Partition, keys []recordid.Key) *Overlapped {
	a := &Overlapped{done: make(chan struct{})}
	o.running.Add(1)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.latest == nil {
		o.mu.latest, o.mu.byID = map[*Partition]*Overlapped{}, map[recordid.Key]*Overlapped{}
	}
	o.mu.latest[p] = a
	for _, key := range keys {
		o.mu.byID[key] = a
	}
	return a
}

func (o *Origin) end(a *Overlapped, p *Partition, keys []recordid.Key) {
	defer o.running.Done()
	defer close(a.done)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.latest[p] == a {
		delete(o.mu.latest, p)
	}
	if len(o.mu.latest) == 0 {
		o.mu.latest, o.mu.byID = nil, nil // An idle connection keeps no memory.
	}
	for _, key := range keys {
		delete(o.mu.byID, key)
	}
}

// appendInOrder appends a prepared batch after the connection's earlier batches for the same
// partition, and after those with one of its IDs. If it would wait, it may overlap instead.
func (p *Partition) appendInOrder(
	ctx context.Context, b batch.Batch, st *appendState,
) (*progress.Ack, error) {
	o := st.options.Origin
	if o == nil {
		return p.appendPrepared(ctx, b, st)
	}
	for _, earlier := range o.sharing(st.allIDs()) {
		earlier.wait()
	}
	looksUp := len(st.allIDs()) > 0 && p.siblings().hasRemote()
	st.previous = o.latestTo(p)
	if !looksUp {
		st.previous.wait()
	}
	isPipelined := looksUp && st.options.Pipeline
	if isPipelined || st.options.Overlap {
		if cost := p.overlapCost(b, st, looksUp); cost > 0 {
			if p.node.overlaps.Add(cost) <= overlapBudget {
				return p.overlap(ctx, b, st, cost, isPipelined)
			}
			p.node.overlaps.Add(-cost)
		}
	}
	return p.appendPrepared(ctx, b, st)
}

// overlapCost returns a batch's share of overlapBudget, or 0 if its append should not overlap. A
// charged batch may not, because its sender must wait. Nor may one with IDs on a single node, where
// it may have to stay registered with the fast path.
func (p *Partition) overlapCost(b batch.Batch, st *appendState, looksUp bool) int32 {
	if p.node.Manual || st.storedBytes(b) > overlapBytesMax || st.limits.IsCharged() ||
		!looksUp && len(st.allIDs()) > 0 {
		return 0
	}
	waits := !p.log.HasFiles() && (st.kind == progress.PartitionLog || st.mixed)
	if st.kind == progress.Staging {
		s := p.staging.Load()
		waits = waits || s == nil || !s.log.HasFiles() || st.mixed && b.ProducerID() >= 0
	}
	switch {
	case waits:
		return overlapBytesMax
	case looksUp: // The IDs of a compressed batch can take more memory than the batch.
		return int32(max(st.storedBytes(b), st.limits.InflatedBytes, overlapBytesMin))
	}
	return 0
}

// overlap continues an append on a new goroutine, which returns cost to the node's budget.
func (p *Partition) overlap(
	ctx context.Context, b batch.Batch, from *appendState, cost int32, isPipelined bool,
) (*progress.Ack, error) {
	st, o := *from, from.options.Origin
	st.isPipelined = isPipelined
	a := o.begin(p, st.allIDs())
	if isPipelined && !st.isCopy {
		b = append(bufpool.Get(len(b))[:0], b...)
		st.copyBuffer = bufpool.NewRef(b)
	}
	run := func() {
		a.Ack, a.Err = p.appendPrepared(ctx, b, &st)
		st.previous.wait() // The next batch waits only for this one, even if it has failed.
		st.options.Turn.Failed(a.Err)
		p.node.overlaps.Add(-cost)
		o.end(a, p, st.allIDs())
		b, st = nil, appendState{} // They no longer count toward the budget.
	}
	if !isPipelined {
		o.overlapped = append(o.overlapped, a)
		// The goroutine ends with the append, which ctx can interrupt. Origin.Wait waits for it.
		go run()
		return nil, ErrOverlapping
	}
	o.hasPipelined = true
	ack := progress.NewAck(progress.AppendResult{})
	// The goroutine ends with the batch's commit, or with ctx. Origin.Drain waits for its append.
	go func() {
		run()
		ack.CompleteWith(a.outcome(ctx))
	}()
	return ack, nil
}

// outcome waits for the commit of an append that has ended.
func (a *Overlapped) outcome(ctx context.Context) (progress.AppendResult, error) {
	if a.Err != nil {
		return progress.AppendResult{}, a.Err
	}
	select {
	case <-a.Ack.Done():
		return a.Ack.Result()
	case <-ctx.Done():
		return progress.AppendResult{}, ctx.Err()
	}
}

// yieldsMax bounds the turns that YieldToAppends gives away.
const yieldsMax = 8

// YieldToAppends lets the overlapping appends run that are ready to. A response from another broker
// wakes many of them, and the first one wakes its Raft group, which Go would run next. That batch
// would then get a Raft entry and a sync on each replica to itself.
func (n *Node) YieldToAppends() {
	for range yieldsMax {
		before := n.overlaps.Load()
		if before == 0 {
			return
		}
		runtime.Gosched()
		if n.overlaps.Load() >= before {
			return
		}
	}
}
