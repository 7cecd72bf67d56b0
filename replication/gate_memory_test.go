package replication

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TestADeliveryNeedsNoReservation guards against a deadlock. A batch that waits at the gate for its
// producer's due-now record holds buffer memory, so the delivery must not need any.
func TestADeliveryNeedsNoReservation(t *testing.T) {
	n := startNode(t)
	p := n.part()
	n.append(n.batch(5, 0, rec{"now", new(-10)})) // due now, staged
	small, err := log.NewBuffers(log.BuffersOptions{DirtyBytesMax: 8192})
	if err != nil {
		t.Fatal(err)
	}
	n.node.Buffers = small // It has no dirty bytes, so only reservations count.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	appended := make(chan error, 1)
	b := n.batch(5, 1, rec{value: string(make([]byte, 8100))})
	go func() {
		_, err := p.Append(ctx, append(batch.Batch(nil), b...), partition.AppendOptions{})
		appended <- err
	}()
	for small.Stats().ReservedBytes == 0 {
		runtime.Gosched()
	}
	idle := make(chan error, 1)
	go func() { idle <- n.RunUntilIdle() }()
	select {
	case err := <-appended:
		t.Logf("appended: %v", err)
	case <-time.After(testenv.Patience):
		t.Errorf("the producer waits at the gate, the delivery for memory: %+v", small.Stats())
		cancel()
		<-appended
	}
	<-idle
}
