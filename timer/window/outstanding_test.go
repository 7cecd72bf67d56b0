package window

import "testing"

func TestOutstandingIsBounded(t *testing.T) {
	var o Outstanding
	for i := range outstandingMax + 10 {
		o.Add(Offset(i), 1)
	}
	if n := len(o.batches); n != outstandingMax {
		t.Fatalf("%d batches", n)
	}
	for i := range outstandingMax + 9 {
		o.Done(Offset(i))
		if got := o.Low(1 << 40); got != min(Offset(i+1), outstandingMax-1) {
			t.Fatalf("after %d: done = %d", i, got)
		}
	}
	o.Done(outstandingMax + 9)
	if got := o.Low(1 << 40); got != 1<<40 {
		t.Fatalf("done = %d with nothing outstanding", got)
	}
}
