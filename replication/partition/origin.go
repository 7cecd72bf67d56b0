package partition

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// originGatesMax bounds the partitions that one connection is remembered for. At the bound the ones
// that have nothing to wait for, or have closed, are forgotten; each of the others has batches in
// flight, whose number is bounded by the connection's own limits.
const originGatesMax = 1024

// Origin is the place that producers without a producer id come from: one connection. It holds
// their gate states. It belongs to the goroutine that calls Append for that connection.
type Origin struct {
	gates map[*Partition]*originGate // nil before the first
}

// originGate is a gate in one leader epoch. In a later one, the offsets that it waits for may have
// been cut.
type originGate struct {
	producers.Gate
	epoch batch.LeaderEpoch
}

// NewOrigin returns the origin of a new connection.
func NewOrigin() *Origin { return new(Origin) }

// gate returns the state for a partition, making it if need be.
func (o *Origin) gate(p *Partition, epoch batch.LeaderEpoch) *producers.Gate {
	g := o.gates[p]
	if g == nil || g.epoch != epoch {
		if len(o.gates) >= originGatesMax {
			for other, state := range o.gates {
				m := other.marks()
				isOpen := state.IsOpen(progress.Visible, m) && state.IsOpen(progress.Staging, m)
				if other.closed.Load() || other.leadsIn(state.epoch) != nil || isOpen {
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
