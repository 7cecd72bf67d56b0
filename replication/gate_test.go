package replication

import (
	"context"
	"runtime"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// append appends a batch. If the append blocks on an earlier write to the other log, it runs the
// node until idle.
func (n *node) append(b batch.Batch) *progress.Ack {
	n.t.Helper()
	type response struct {
		ack *progress.Ack
		err error
	}
	p, acked := n.part(), make(chan response, 1)
	// This goroutine ends at the latest when the node is idle.
	go func() {
		ack, err := p.Append(context.Background(), append(batch.Batch(nil), b...), partition.AppendOptions{})
		acked <- response{ack, err}
	}()
	for {
		select {
		case a := <-acked:
			if a.err != nil {
				n.t.Fatalf("append: %v", a.err)
			}
			return a.ack
		default:
			if partition.NewProbe(p).HasWaiters() {
				n.idle()
			}
			runtime.Gosched()
		}
	}
}
