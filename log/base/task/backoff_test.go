package task

import (
	"math"
	"testing"
)

func TestBackoff(t *testing.T) {
	b, pause := NewBackoff(50, 250), 0
	for i, want := range []int{50, 100, 200, 250, 250} {
		if pause = b.Next(pause); pause != want || b.After(i) != want {
			t.Errorf("pause %d is %d by Next and %d by After, want %d", i, pause, b.After(i), want)
		}
	}
	if got := b.After(math.MaxInt); got != b.Max {
		t.Errorf("the pause after endless failures is %d, want %d", got, b.Max)
	}
}
