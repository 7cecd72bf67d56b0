package progress

import (
	"context"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

// TestAckDoneBeforeAndAfterCompletion checks the lazily allocated channel, whether Done is first
// called before or after Complete.
func TestAckDoneBeforeAndAfterCompletion(t *testing.T) {
	early, late := NewAck(AppendResult{BaseOffset: 1}), NewAck(AppendResult{BaseOffset: 2})
	asked := early.Done()
	for _, a := range []*Ack{early, late} {
		if a.IsDone() {
			t.Fatal("done before it was completed")
		}
		a.Complete(context.Canceled)
		select {
		case <-a.Done():
		default:
			t.Error("not done after it was completed")
		}
		if _, err := a.Result(); !a.IsDone() || !errors.Is(err, context.Canceled) {
			t.Errorf("IsDone is %v, the error %v", a.IsDone(), err)
		}
	}
	select {
	case <-asked:
	default:
		t.Error("the early waiter was not woken")
	}
	if base := batch.Offset(1); early.result.BaseOffset != base {
		t.Errorf("the result has changed: %+v", early.result)
	}
	a := NewAck(AppendResult{})
	if n := testing.AllocsPerRun(10, func() { _ = a.IsDone() }); n != 0 {
		t.Errorf("IsDone allocates %v times", n)
	}
}

func TestAckQueueKeepsOrder(t *testing.T) {
	var q AckQueue
	for _, need := range []batch.Offset{3, 5, 4, 9} { // 4 is raised to 5: it must not overtake.
		q.Push(QueuedAck{WaitOffset: need, Ack: NewAck(AppendResult{BaseOffset: need})})
	}
	if got := q.PopReached(4, nil); len(got) != 1 || got[0].Ack.result.BaseOffset != 3 {
		t.Fatalf("at mark 4 %d acks are done, want the first only", len(got))
	}
	if got := q.PopReached(5, nil); len(got) != 2 || got[1].Ack.result.BaseOffset != 4 {
		t.Fatalf("at mark 5 %d acks are done, want two in order", len(got))
	}
	if got := q.PopAll(nil); len(got) != 1 || len(q.PopAll(nil)) != 0 {
		t.Fatalf("popAll returned %d acks, want the one that is left", len(got))
	}
}
