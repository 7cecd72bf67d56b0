package partition

import (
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
	gates map[*Partition]*producers.Gate // nil before the first
}

// NewOrigin returns the origin of a new connection.
func NewOrigin() *Origin { return new(Origin) }

// gate returns the state for a partition, making it if need be.
func (o *Origin) gate(p *Partition) *producers.Gate {
	g := o.gates[p]
	if g == nil {
		if len(o.gates) >= originGatesMax {
			for other, state := range o.gates {
				m := other.marks()
				isOpen := state.IsOpen(progress.Visible, m) && state.IsOpen(progress.Staging, m)
				if other.closed.Load() || isOpen {
					delete(o.gates, other)
				}
			}
		}
		g = &producers.Gate{}
		if o.gates == nil {
			o.gates = map[*Partition]*producers.Gate{}
		}
		o.gates[p] = g
	}
	return g
}
