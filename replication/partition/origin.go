package partition

import (
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file has the state that appends keep for one client connection. A producer's gate blocks a
// batch while the producer's previous batch is uncommitted in the other log.
//
// Most appends only copy a batch. Two kinds wait for the disk: the first append to a log, which
// creates its files, and a split batch with a producer ID, whose staged part is committed first. A
// request can have thousands of these. They overlap: each continues on its own goroutine while the
// caller validates the next batch, so that they share disk flushes and group commits.

const (
	// overlapsMax bounds the overlapping appends of a node, each of which can block a thread in a
	// sync. At the bound, an append runs on its caller's goroutine.
	overlapsMax = 64
	// overlapBytesMax bounds the memory of an overlapping append. A larger batch gains little, because
	// it shares its syncs among many bytes.
	overlapBytesMax = 256 << 10
)

// ErrOverlapping is the result of an Append that continues in the background. Origin.Wait returns
// the real result.
var ErrOverlapping = errors.New("the append continues in the background")

// originGatesMax bounds the gates of one connection. At the bound, the gates that are open or
// belong to closed partitions are evicted. Each remaining gate has a batch in flight, and the
// connection's own limits bound those.
const originGatesMax = 1024

// Origin represents one client connection. It holds the gates of a producer that has no producer
// ID, and so no entry in the producer state. It also holds the overlapping appends of the current
// request. Only the goroutine that calls Append for the connection may use it.
type Origin struct {
	gates      map[*Partition]*originGate // allocated on first use
	overlapped []*Overlapped              // since the last Wait; the request's size bounds it
	latest     map[*Partition]*Overlapped // each partition's last element of overlapped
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
				if o.isAppending(other) {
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
// their results in the order of the calls. o may be nil.
func (o *Origin) Wait() []*Overlapped {
	if o == nil {
		return nil
	}
	all := o.overlapped
	for _, a := range all {
		<-a.done
	}
	o.overlapped, o.latest = nil, nil
	return all
}

// await waits for the overlapping append to p, so that the batches of one partition stay in order.
// o may be nil.
func (o *Origin) await(p *Partition) {
	if o != nil && o.latest[p] != nil {
		<-o.latest[p].done
	}
}

// isAppending reports whether an overlapping append to p is running, and so uses the gate.
func (o *Origin) isAppending(p *Partition) bool {
	a := o.latest[p]
	if a == nil {
		return false
	}
	select {
	case <-a.done:
		return false
	default:
		return true
	}
}

// shouldOverlap reports whether the append of a prepared batch will wait for the disk, and may do
// so in the background. A batch with IDs may not, because the batches of a request compete for an
// ID in their order. A charged batch may not, because its sender must wait.
func (p *Partition) shouldOverlap(b batch.Batch, st *appendState) bool {
	if !st.options.Overlap || st.options.Origin == nil || p.node.Manual {
		return false
	}
	waits := !p.log.HasFiles() && (st.kind == progress.PartitionLog || st.mixed)
	if st.kind == progress.Staging {
		s := p.staging.Load()
		waits = waits || s == nil || !s.log.HasFiles() || st.mixed && b.ProducerID() >= 0
	}
	return waits && st.storedBytes(b) <= overlapBytesMax && !st.limits.IsCharged() &&
		st.messageIDs == nil && st.cancelMs == 0 && len(st.scheduleIDs.All()) == 0
}

// overlap continues an append on a new goroutine, which Origin.Wait waits for. It returns false if
// the node has too many of them.
func (p *Partition) overlap(ctx context.Context, b batch.Batch, from *appendState) bool {
	if p.node.overlaps.Add(1) > overlapsMax {
		p.node.overlaps.Add(-1)
		return false
	}
	st, o, a := *from, from.options.Origin, &Overlapped{done: make(chan struct{})}
	if o.latest == nil {
		o.latest = map[*Partition]*Overlapped{}
	}
	o.overlapped, o.latest[p] = append(o.overlapped, a), a
	// The goroutine ends with the append, which ctx can interrupt. The Origin waits for a.done.
	go func() {
		defer close(a.done)
		defer p.node.overlaps.Add(-1)
		a.Ack, a.Err = p.appendPrepared(ctx, b, &st)
	}()
	return true
}
