package timer

import "testing"

func TestOwedIsBounded(t *testing.T) {
	var o owed
	for i := range owedMax + 10 {
		o.add(Offset(i), 1)
	}
	if n := len(o.batches); n != owedMax {
		t.Fatalf("%d batches", n)
	}
	for i := range owedMax + 9 {
		o.paid(Offset(i))
		if got := o.done(1 << 40); got != min(Offset(i+1), owedMax-1) {
			t.Fatalf("after %d: done = %d", i, got)
		}
	}
	o.paid(owedMax + 9)
	if got := o.done(1 << 40); got != 1<<40 {
		t.Fatalf("done = %d with nothing owed", got)
	}
}
