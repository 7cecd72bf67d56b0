package replication

import (
	"context"
	"runtime"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// append appends a batch. If that waits at the gate, or for the staged part of the batch, it brings
// the node to rest meanwhile.
func (n *node) append(b batch.Batch) *progress.Ack {
	n.t.Helper()
	type answer struct {
		ack *progress.Ack
		err error
	}
	p, answered := n.part(), make(chan answer, 1)
	// It ends when the node has come to rest, at the latest.
	go func() {
		ack, err := p.Append(context.Background(), append(batch.Batch(nil), b...), partition.AppendOptions{})
		answered <- answer{ack, err}
	}()
	for {
		select {
		case a := <-answered:
			if a.err != nil {
				n.t.Fatalf("append: %v", a.err)
			}
			return a.ack
		default:
			if partition.NewProbe(p).IsWaitedFor() {
				n.idle()
			}
			runtime.Gosched()
		}
	}
}
